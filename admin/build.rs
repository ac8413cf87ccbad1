//! Compresses the console's files and makes a table of them, so that they are part of the binary.

use flate2::Compression;
use flate2::read::GzEncoder;
use std::fmt::Write;
use std::hash::{DefaultHasher, Hasher};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR").unwrap_or_default()).join("console");
    println!("cargo:rerun-if-changed={}", root.display());
    let mut files = Vec::new();
    collect(&root, &mut files)?;
    files.sort();
    let mut table = String::from("&[\n");
    let out = PathBuf::from(env::var("OUT_DIR").unwrap_or_default());
    for (n, file) in files.iter().enumerate() {
        let packed = out.join(format!("{n}.gz"));
        let mut encoder = GzEncoder::new(fs::File::open(file)?, Compression::best());
        io::copy(&mut encoder, &mut fs::File::create(&packed)?)?;
        let name = file.strip_prefix(&root).unwrap_or(file).to_string_lossy().replace('\\', "/");
        let mut hasher = DefaultHasher::new();
        hasher.write(&fs::read(file)?);
        let tag = format!("\"{:016x}\"", hasher.finish());
        let _ = writeln!(table, "    ({name:?}, {tag:?}, include_bytes!({:?})),", packed.display());
    }
    table.push(']');
    fs::write(out.join("console.rs"), table)
}

fn collect(dir: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            collect(&path, files)?;
        } else {
            files.push(path);
        }
    }
    Ok(())
}
