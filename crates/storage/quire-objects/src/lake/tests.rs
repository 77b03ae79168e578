//! Locations in local folders, from the outside.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use bytes::Bytes;
use quire_types::FileInfo;

use super::*;

/// A writable location `lake`, beside a folder `outside` with the file `x`.
struct Fixture {
    dir: tempfile::TempDir,
    location: Arc<Location>,
}

impl Fixture {
    fn new() -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("outside")).unwrap();
        fs::write(dir.path().join("outside/x"), "other").unwrap();
        let settings = LocationSettings::of_flag(dir.path().join("lake").to_str().unwrap()).unwrap();
        Fixture { location: Locations::open(&[settings], &[]).unwrap().named("lake").unwrap(), dir }
    }

    fn at(&self, path: &str) -> PathBuf {
        self.dir.path().join(path)
    }

    async fn put(&self, path: &str, text: &'static str) -> Result<(), FileError> {
        let mut file = self.location.create(path).await?;
        file.write(Bytes::from_static(text.as_bytes())).await?;
        file.finish().await
    }

    async fn paths(&self, pattern: &str) -> Vec<String> {
        self.location.list(pattern).await.unwrap().into_iter().map(|file| file.path).collect()
    }
}

fn unlisted(path: &str) -> FileInfo {
    FileInfo { path: path.to_string(), bytes: 5, etag: String::new(), modified_micros: 0 }
}

#[tokio::test]
async fn odd_names_are_listed_and_read_back() {
    let lake = Fixture::new();
    let names = ["a b/50%.csv", "k=v%2Fw/#1?.csv", "ü[1].csv"];
    for name in names {
        lake.put(name, "12345").await.unwrap();
        let files = lake.location.list(name).await.unwrap();
        assert_eq!(lake.location.read(&files[0], 1..4).await.unwrap(), "234");
    }
    assert_eq!(lake.paths("").await, names);
    assert_eq!(lake.paths("*/*.csv").await, names[..2]);
    assert_eq!(lake.paths("a b").await, names[..1]);
    assert!(lake.paths("none/x").await.is_empty() && lake.paths("a b/50%.csv/").await.is_empty());
}

#[tokio::test]
async fn a_replaced_or_removed_file_has_changed() {
    let lake = Fixture::new();
    lake.put("x", "first").await.unwrap();
    let file = lake.location.list("x").await.unwrap().remove(0);
    fs::rename(lake.at("outside/x"), lake.at("lake/x")).unwrap();
    assert!(matches!(lake.location.read(&file, 0..5).await, Err(FileError::Changed(_))));
    assert_eq!(lake.location.read(&unlisted("x"), 0..5).await.unwrap(), "other");
    fs::remove_file(lake.at("lake/x")).unwrap();
    assert!(matches!(lake.location.read(&file, 0..5).await, Err(FileError::Changed(_))));
}

#[tokio::test]
async fn a_put_replaces_nothing_and_leaves_nothing_unfinished() {
    let lake = Fixture::new();
    let late = lake.location.create("x").await.unwrap();
    lake.put("x", "first").await.unwrap();
    assert!(matches!(late.finish().await, Err(FileError::Exists(_))));
    assert!(matches!(lake.put("x", "again").await, Err(FileError::Exists(_))));
    drop(lake.location.create("y").await.unwrap());
    assert_eq!(lake.paths("").await, ["x"]);
    assert_eq!(fs::read_to_string(lake.at("lake/x")).unwrap(), "first");
}

#[tokio::test]
async fn no_link_is_followed_and_no_special_file_is_opened() {
    let lake = Fixture::new();
    lake.put("swapped/x", "first").await.unwrap();
    fs::remove_dir_all(lake.at("lake/swapped")).unwrap();
    symlink(lake.at("outside"), lake.at("lake/swapped")).unwrap();
    symlink("../outside/x", lake.at("lake/link")).unwrap();
    assert!(std::process::Command::new("mkfifo").arg(lake.at("lake/pipe")).status().unwrap().success());
    for path in ["swapped/x", "link", "pipe"] {
        assert!(matches!(lake.location.read(&unlisted(path), 0..5).await, Err(FileError::Forbidden(_))), "{path}");
        assert!(matches!(lake.location.list(path).await, Err(FileError::Forbidden(_))), "{path}");
    }
    assert!(matches!(lake.location.list("l*").await, Err(FileError::Forbidden(_))));
    assert!(lake.paths("*/x").await.is_empty());
    assert!(matches!(lake.put("swapped/new", "bytes").await, Err(FileError::Forbidden(_))));
    assert_eq!(fs::read_dir(lake.at("outside")).unwrap().count(), 1);

    fs::remove_dir_all(lake.at("lake")).unwrap();
    symlink(lake.at("outside"), lake.at("lake")).unwrap();
    assert!(matches!(lake.location.read(&unlisted("x"), 0..5).await, Err(FileError::Forbidden(_))));
}

#[test]
fn a_location_around_a_data_directory_is_refused_before_that_exists() {
    let lake = Fixture::new();
    symlink(lake.at("lake"), lake.at("alias")).unwrap();
    let settings = [LocationSettings::of_flag(lake.at("lake").to_str().unwrap()).unwrap()];
    let open = |data: &str| Locations::open(&settings, &[OwnPlace::directory("--data-dir", &lake.at(data))]);
    for data in ["lake/quire-data", "alias/quire-data", "none/../lake", ""] {
        assert!(open(data).unwrap_err().to_string().ends_with("give --data-dir a directory outside the location"), "{data}");
    }
    assert!(open("lake-data").is_ok());
}
