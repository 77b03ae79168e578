//! The service `Files`: the lake's locations for compute nodes. Ranges from buckets are kept in the node's disk cache, and nothing is
//! decoded here.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use quire_kit::clock;
use quire_objects::{Location, Locations};
use quire_proto::v1;
use quire_proto::v1::files_server::{Files, FilesServer};
use quire_proto::v1::put_file_request::Part;
use quire_types::{CatalogQuestion, FILE_PART_BYTES_MAX, FileError, FileInfo};
use tonic::{Request, Response, Status, Streaming};

use crate::pages::PageStore;

/// The number of files in one reply of a listing, which then has some hundred KiB.
const FILES_PER_REPLY: usize = 1024;
/// The time for one read, with the store's retries. The caller then asks another node.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct FileService {
    locations: Locations,
    pages: Arc<PageStore>,
}

impl FileService {
    pub(crate) fn server(locations: Locations, pages: Arc<PageStore>) -> FilesServer<FileService> {
        FilesServer::new(FileService { locations, pages })
    }

    async fn list_files(&self, request: v1::ListFilesRequest) -> Result<Vec<FileInfo>, FileError> {
        let location = self.locations.named(&request.location)?;
        counted(&location, "list", location.list(&request.pattern).await)
    }

    async fn read_range(&self, request: v1::ReadFileRequest) -> Result<Bytes, FileError> {
        let location = self.locations.named(&request.location)?;
        let file = FileInfo::from(request.file.unwrap_or_default());
        let key = location.cache_key(&file, request.offset)?;
        if let Some(key) = &key
            && request.length <= FILE_PART_BYTES_MAX
            && let Some(bytes) = self.pages.cache().file_range(key, request.length as usize).await
        {
            count_bytes(&location, "cached", request.length);
            return Ok(bytes);
        }
        let range = request.offset..request.offset.saturating_add(request.length);
        let late = |_| Err(FileError::Unavailable(format!("file {:?} was not read within {} s", file.path, READ_TIMEOUT.as_secs())));
        let read = clock::timeout(READ_TIMEOUT, location.read(&file, range)).await.unwrap_or_else(late);
        let bytes = counted(&location, "read", read)?;
        count_bytes(&location, "read", request.length);
        if let Some(key) = &key {
            self.pages.cache().keep_file_range(key, &bytes);
        }
        Ok(bytes)
    }

    async fn put_file(&self, mut parts: Streaming<v1::PutFileRequest>) -> Result<(), FileError> {
        let Part::Target(target) = next_part(&mut parts).await? else {
            return Err(FileError::Invalid("a put begins with its target".to_string()));
        };
        let location = self.locations.named(&target.location)?;
        counted(&location, "put", Box::pin(write_file(&location, &target.path, parts)).await)
    }

    async fn ask(&self, request: v1::AskCatalogRequest) -> Result<Bytes, FileError> {
        let location = self.locations.named(&request.location)?;
        let question = match request.table {
            Some(table) => CatalogQuestion::Table { namespace: request.namespace, table },
            None => CatalogQuestion::Tables { namespace: request.namespace },
        };
        counted(&location, "catalog", location.ask_catalog(&question).await)
    }
}

#[tonic::async_trait]
impl Files for FileService {
    type ListStream = BoxStream<'static, Result<v1::ListFilesReply, Status>>;

    async fn locations(&self, _: Request<v1::LakeLocationsRequest>) -> Result<Response<v1::LakeLocationsReply>, Status> {
        Ok(Response::new(v1::LakeLocationsReply { locations: self.locations.infos().into_iter().map(v1::LakeLocation::from).collect() }))
    }

    async fn list(&self, request: Request<v1::ListFilesRequest>) -> Result<Response<Self::ListStream>, Status> {
        let replies: Self::ListStream = match self.list_files(request.into_inner()).await {
            Ok(files) => {
                let batches = stream::iter(files).map(v1::LakeFile::from).chunks(FILES_PER_REPLY);
                batches.map(|files| Ok(v1::ListFilesReply { failure: None, files })).boxed()
            }
            Err(error) => stream::iter([Ok(v1::ListFilesReply { failure: Some(error.into()), files: vec![] })]).boxed(),
        };
        Ok(Response::new(replies))
    }

    async fn read(&self, request: Request<v1::ReadFileRequest>) -> Result<Response<v1::ReadFileReply>, Status> {
        Ok(Response::new(match self.read_range(request.into_inner()).await {
            Ok(data) => v1::ReadFileReply { failure: None, data },
            Err(error) => v1::ReadFileReply { failure: Some(error.into()), data: Bytes::new() },
        }))
    }

    async fn put(&self, request: Request<Streaming<v1::PutFileRequest>>) -> Result<Response<v1::PutFileReply>, Status> {
        Ok(Response::new(v1::PutFileReply { failure: self.put_file(request.into_inner()).await.err().map(v1::FileFailure::from) }))
    }

    async fn ask_catalog(&self, request: Request<v1::AskCatalogRequest>) -> Result<Response<v1::AskCatalogReply>, Status> {
        Ok(Response::new(match self.ask(request.into_inner()).await {
            Ok(json) => v1::AskCatalogReply { failure: None, json },
            Err(error) => v1::AskCatalogReply { failure: Some(error.into()), json: Bytes::new() },
        }))
    }
}

/// Writes the bytes of a put, and finishes the file if its length follows them.
async fn write_file(location: &Location, path: &str, mut parts: Streaming<v1::PutFileRequest>) -> Result<(), FileError> {
    let mut file = location.create(path).await?;
    loop {
        match next_part(&mut parts).await? {
            Part::Data(bytes) => file.write(bytes).await?,
            Part::Length(length) if length == file.length() => {
                file.finish().await?;
                count_bytes(location, "written", length);
                return Ok(());
            }
            Part::Length(length) => return Err(FileError::Invalid(format!("a put of {length} bytes has brought {}", file.length()))),
            Part::Target(_) => return Err(FileError::Invalid("a put has one target".to_string())),
        }
    }
}

/// Waits for the next part of a put, for as long as the query takes. The connection's pings notice a caller that is gone.
async fn next_part(parts: &mut Streaming<v1::PutFileRequest>) -> Result<Part, FileError> {
    let message = parts.message().await.map_err(|status| FileError::Invalid(format!("a put has broken off: {}", status.message())))?;
    message.and_then(|message| message.part).ok_or_else(|| FileError::Invalid("a put has ended without its length".to_string()))
}

/// Counts a request to a location by its result, and returns that.
fn counted<T>(location: &Location, operation: &'static str, result: Result<T, FileError>) -> Result<T, FileError> {
    let outcome = match &result {
        Ok(_) => "ok",
        Err(FileError::Unavailable(_)) => "error",
        Err(_) => "refused",
    };
    let name = location.info().name.clone();
    metrics::counter!("quire_storage_lake_requests_total", "location" => name, "operation" => operation, "outcome" => outcome).increment(1);
    result
}

fn count_bytes(location: &Location, kind: &'static str, bytes: u64) {
    metrics::counter!("quire_storage_lake_bytes_total", "location" => location.info().name.clone(), "kind" => kind).increment(bytes);
}
