//! Compiles `proto/` with protox, so that no protoc is needed.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Read at run time, since the compiled script may serve another checkout that shares the target directory.
    let root = std::path::PathBuf::from(std::env::var("CARGO_MANIFEST_DIR")?).join("../../../proto");
    println!("cargo:rerun-if-changed={}", root.display());
    let files = std::fs::read_dir(&root)?.map(|file| file.map(|file| file.path())).collect::<Result<Vec<_>, _>>()?;
    let mut files: Vec<_> = files.into_iter().filter(|path| path.extension().is_some_and(|extension| extension == "proto")).collect();
    files.sort();
    let descriptors = protox::compile(files, [&root])?;
    tonic_prost_build::configure().bytes(".").compile_fds(descriptors)?;
    Ok(())
}
