//! Topics as subjects and back, as nats-server has it: a level is a token, an empty level is the
//! token `/`, and a dot within a level is `//`.

/// Why a topic or filter has no subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TopicError {
    /// No character at all.
    #[error("it is empty")]
    Empty,
    /// They would end the subject in a line of the NATS protocol.
    #[error("NATS subjects cannot have blanks or control characters")]
    Blank,
    /// `+` or `#` where none may be.
    #[error("+ and # are only allowed in filters, as a whole level, and # only as the last")]
    Wildcard,
    /// It would match what it does not name.
    #[error("a level that is only * or > would be a NATS wildcard")]
    NatsWildcard,
}

/// The subject that a message with this topic is published to.
pub fn subject(topic: &str) -> Result<String, TopicError> {
    convert(topic, false)
}

/// The subject, with wildcards, of a topic filter. See [`patterns`] for what it matches.
pub fn filter(filter: &str) -> Result<String, TopicError> {
    convert(filter, true)
}

/// What has to be listened to for a [`filter`]: `a/#` includes `a`, which `a.>` does not.
pub fn patterns(filter: &str) -> impl Iterator<Item = &str> {
    std::iter::once(filter).chain(filter.strip_suffix(".>"))
}

/// Whether a [`filter`] that matches a subject is not to get it: a leading wildcard does not stand
/// for a level that begins with `$`.
pub fn hides(filter: &[u8], subject: &[u8]) -> bool {
    subject.starts_with(b"$") && matches!(filter, b">" | b"*" | [b'*', b'.', ..])
}

/// Whether a [`filter`] gets the messages of a subject.
pub fn matches(filter: &str, subject: &[u8]) -> bool {
    !hides(filter.as_bytes(), subject)
        && patterns(filter).any(|pattern| gust_subject::matches(subject, pattern.as_bytes()))
}

/// The topic of a subject. `None`: clients would have to take it for a protocol error.
pub fn of(subject: &[u8]) -> Option<String> {
    let subject = std::str::from_utf8(subject).ok()?;
    if subject.contains(|c: char| matches!(c, '+' | '#') || c.is_control()) {
        return None;
    }
    let mut topic = String::with_capacity(subject.len() + 1);
    for token in subject.split('.') {
        match token {
            "/" => {}
            _ if token.contains('/') => topic.push_str(&token.replace("//", ".")),
            _ => topic.push_str(token),
        }
        topic.push('/');
    }
    topic.pop();
    (1..=0xffff).contains(&topic.len()).then_some(topic)
}

fn convert(topic: &str, wildcards: bool) -> Result<String, TopicError> {
    if topic.is_empty() {
        return Err(TopicError::Empty);
    }
    let mut subject = String::with_capacity(topic.len() + 4);
    let mut levels = topic.split('/').peekable();
    while let Some(level) = levels.next() {
        match level {
            "" => subject.push('/'),
            "+" if wildcards => subject.push('*'),
            "#" if wildcards && levels.peek().is_none() => subject.push('>'),
            "*" | ">" => return Err(TopicError::NatsWildcard),
            _ => {
                for c in level.chars() {
                    match c {
                        '+' | '#' => return Err(TopicError::Wildcard),
                        '.' => subject.push_str("//"),
                        _ if c == ' ' || c.is_control() => return Err(TopicError::Blank),
                        _ => subject.push(c),
                    }
                }
            }
        }
        subject.push('.');
    }
    subject.pop();
    Ok(subject)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn subjects_are_those_of_nats_server() {
        for (topic, wanted) in [
            ("a/b", "a.b"),
            ("/a", "/.a"),
            ("a/", "a./"),
            ("a//b", "a./.b"),
            ("/", "/./"),
            ("v1.0/x", "v1//0.x"),
        ] {
            assert_eq!(subject(topic).unwrap(), wanted);
        }
        assert_eq!(filter("+/a/#").unwrap(), "*.a.>");
    }

    #[test]
    fn nothing_becomes_protocol_or_a_wildcard() {
        for bad in ["", "a b", "a\r\nPUB", "a\t", "a/*", ">", "a+", "#/a", "a#"] {
            assert!(subject(bad).is_err() && filter(bad).is_err(), "{bad:?}");
        }
        assert!(subject("a/+").is_err() && subject("#").is_err());
        for bad in [&b"a.+"[..], b"#", b"\xff", b"a\0", b"/"] {
            assert_eq!(of(bad), None);
        }
    }

    /// Matching as the standard words it.
    fn by_levels(filter: &[&str], topic: &[&str]) -> bool {
        match (filter, topic) {
            (["#"], _) | ([], []) => true,
            ([f, filter @ ..], [t, topic @ ..]) => {
                (*f == "+" || f == t) && by_levels(filter, topic)
            }
            _ => false,
        }
    }

    proptest! {
        #[test]
        fn a_topic_comes_back_as_it_was(topic in "[aé$./]{1,10}") {
            let subject = subject(&topic).unwrap();
            prop_assert!(gust_subject::valid_publish(subject.as_bytes()));
            prop_assert_eq!(of(subject.as_bytes()), Some(topic));
        }

        #[test]
        fn filters_match_as_in_mqtt(f in "([a$+]?/){0,2}[a+#]", t in "([a$]?/){0,2}[a$]") {
            let (fs, ts): (Vec<_>, Vec<_>) = (f.split('/').collect(), t.split('/').collect());
            let wanted = by_levels(&fs, &ts) && !(t.starts_with('$') && f.starts_with(['+', '#']));
            prop_assert_eq!(matches(&filter(&f).unwrap(), subject(&t).unwrap().as_bytes()), wanted);
        }
    }
}
