"""The manual page and shell completions, made from the binary's help texts so that all agree."""

import re

SUMMARY = "NATS-compatible messaging server with durable streams"
FLAG_LINE = re.compile(r"^ {2,4}(-.*?)(?: {2,}(.*))?$", re.M)
END = """.SH SIGNALS
.TP
.B SIGHUP
Reload the configuration.
.TP
.B SIGUSR1
Open the log file again.
.TP
.B SIGUSR2
Lame duck mode: ask clients to move on, then stop.
.TP
.B SIGTERM, SIGINT
Stop.
.SH FILES
.TP
.I /etc/gust/gust.conf
The configuration of the service.
.TP
.I /var/lib/gust
Its streams.
.TP
.I /usr/share/doc/gust/samples
Sample configurations.
"""


def read(help_of):
    """Help texts by command; that of the server itself is under ""."""
    own, listed = help_of().split("\nCommands:\n")
    return {"": own} | {words: help_of(*words.split()) for words in re.findall(r"^ +([a-z -]+?) --help", listed, re.M)}


def man_page(commands, version):
    lines = [f'.TH GUST 1 "" "gust {version}"', ".SH NAME", f"gust \\- {SUMMARY}"]
    for words, text in commands.items():
        lines.append(f".SH GUST {words.upper()}" if words else ".SH SYNOPSIS")
        for line in text.strip().splitlines():
            if flag := FLAG_LINE.match(line):
                lines += [".TP", f"\\fB{roff(flag[1])}\\fR", roff(flag[2] or "")]
            elif line.endswith(" Options:"):
                lines.append(f".SH {line[:-1].upper()}")
            elif re.match(r" {2,8}\S", line):
                lines += [".br", roff(line)]
            else:
                lines.append(roff(line.removeprefix("Usage: ")) if line else ".PP")
    return "\n".join(lines) + "\n" + END


def roff(text):
    escaped = text.strip().replace("\\", "\\e").replace("-", "\\-")
    return "\\&" + re.sub(r"[^\x00-\x7f]", lambda c: f"\\[u{ord(c[0]):04X}]", escaped)


def followers(commands):
    """For each beginning of a command line the words that may follow; longest beginnings first."""
    table = {}
    for command, text in commands.items():
        flags = [flag for spelling, _ in FLAG_LINE.findall(text) for flag in re.findall(r"(?<!\S)--?\w[\w-]*", spelling)]
        table.setdefault(command, set()).update(flags)
        words = command.split()
        for n, word in enumerate(words):
            table.setdefault(" ".join(words[:n]), set()).add(word)
    return [(f"{begun} ".lstrip(), " ".join(sorted(table[begun]))) for begun in sorted(table, reverse=True)]


def cases(commands):
    return "\n".join(f"        '{begun}'*) offered='{words}' ;;" for begun, words in followers(commands))


def bash(commands):
    return f"""_gust() {{
    local offered
    # What follows a flag is most often a file.
    [[ $3 == -* && $2 != -* ]] && return
    case "${{COMP_WORDS[*]:1:COMP_CWORD-1}} " in
{cases(commands)}
    esac
    mapfile -t COMPREPLY < <(compgen -W "$offered" -- "$2")
}}
complete -o default -F _gust gust
"""


def zsh(commands):
    return f"""#compdef gust
local offered
if [[ $words[CURRENT-1] != -* || $PREFIX == -* ]]; then
    case "$words[2,CURRENT-1] " in
{cases(commands)}
    esac
fi
compadd -- $=offered || _files
"""


def fish(commands):
    branches = "".join(f"        case '{begun}*'\n            printf '%s\\n' {words}\n" for begun, words in followers(commands))
    return f"""function __gust_words
    set -l begun (commandline -opc)
    set -e begun[1]
    switch "$begun "
{branches}    end
end
complete -c gust -a '(__gust_words)'
"""
