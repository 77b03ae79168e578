//! The messages of the service `Files`. They need no check here: storage checks each path against its location.

use quire_types::{FileError, FileInfo, LocationInfo};

use crate::v1;
use crate::v1::file_failure::Kind;

impl From<FileError> for v1::FileFailure {
    fn from(error: FileError) -> v1::FileFailure {
        let kind = match error {
            FileError::UnknownLocation(_) => Kind::UnknownLocation,
            FileError::Forbidden(_) => Kind::Forbidden,
            FileError::Missing(_) => Kind::Missing,
            FileError::Changed(_) => Kind::Changed,
            FileError::Exists(_) => Kind::Exists,
            FileError::TooMany(_) => Kind::TooMany,
            FileError::Invalid(_) => Kind::Invalid,
            FileError::Unavailable(_) => Kind::Unavailable,
        };
        v1::FileFailure { kind: kind as i32, message: error.to_string() }
    }
}

impl From<v1::FileFailure> for FileError {
    fn from(failure: v1::FileFailure) -> FileError {
        match failure.kind() {
            Kind::UnknownLocation => FileError::UnknownLocation(failure.message),
            Kind::Forbidden => FileError::Forbidden(failure.message),
            Kind::Missing => FileError::Missing(failure.message),
            Kind::Changed => FileError::Changed(failure.message),
            Kind::Exists => FileError::Exists(failure.message),
            Kind::TooMany => FileError::TooMany(failure.message),
            Kind::Invalid => FileError::Invalid(failure.message),
            Kind::Unavailable => FileError::Unavailable(failure.message),
        }
    }
}

impl From<FileInfo> for v1::LakeFile {
    fn from(FileInfo { path, bytes, etag, modified_micros }: FileInfo) -> v1::LakeFile {
        v1::LakeFile { path, bytes, etag, modified_micros }
    }
}

impl From<v1::LakeFile> for FileInfo {
    fn from(v1::LakeFile { path, bytes, etag, modified_micros }: v1::LakeFile) -> FileInfo {
        FileInfo { path, bytes, etag, modified_micros }
    }
}

impl From<LocationInfo> for v1::LakeLocation {
    fn from(LocationInfo { name, url, is_writable, has_catalog }: LocationInfo) -> v1::LakeLocation {
        v1::LakeLocation { name, url, is_writable, has_catalog }
    }
}

impl From<v1::LakeLocation> for LocationInfo {
    fn from(v1::LakeLocation { name, url, is_writable, has_catalog }: v1::LakeLocation) -> LocationInfo {
        LocationInfo { name, url, is_writable, has_catalog }
    }
}
