//! Compiles mimalloc without its large pages, and links this copy in place of the one in `libmimalloc-sys`.
//!
//! By default mimalloc keeps blocks of 64 to 512 KiB, the size of batches of rows, in pages of 4 MiB for each size and thread. These pages
//! are resident however little of them is used: 1.2 GB on two processors. Only a macro of the C code turns them off. The crate has no feature
//! for the macro, and `cargo install --git` ignores `CFLAGS` in `.cargo/config.toml`.

use std::path::PathBuf;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=build.rs");
    let include = PathBuf::from(std::env::var("DEP_MIMALLOC_INCLUDE_DIR")?);
    cc::Build::new()
        .file(include.join("../src/static.c"))
        .include(&include)
        .define("MI_ENABLE_LARGE_PAGES", "0")
        // The flags of an optimized build of `libmimalloc-sys`.
        .define("MI_DEBUG", "0")
        .define("MI_BUILD_RELEASE", None)
        .define("NDEBUG", None)
        .flag("-ftls-model=initial-exec")
        .opt_level(3)
        .warnings(false)
        // The linker reads a program's own libraries first. This one then defines every symbol, so the crate's copy is never loaded.
        .link_lib_modifier("+whole-archive")
        .try_compile("mimalloc_without_large_pages")?;
    Ok(())
}
