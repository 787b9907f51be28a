//! Checks the object store of tiered storage with the requests that a broker makes.

use std::path::Path;
use std::time::Instant;

use futures_lite::future::block_on;

use corelog_tiering::{DamagedUpload, Key, Store, StoreError, StoreResources};

use super::report::Finding;
use corelog_base::config::{CloudService, StoreAddress};
use corelog_io::random;

const CHECK: &str = "remote store";

pub(super) fn check(address: &StoreAddress) -> Finding {
    let (fix, new_folders): (_, Vec<&Path>) = match address {
        StoreAddress::Directory(root) => (
            "mount the directory of remote.storage.url, and let the broker's user write to it"
                .to_owned(),
            root.ancestors()
                .take_while(|folder| !folder.exists())
                .collect(),
        ),
        StoreAddress::Bucket { service, .. } => (
            format!(
                "create the bucket, check remote.storage.url and remote.storage.endpoint, and export credentials with {}",
                permissions_of(*service)
            ),
            Vec::new(),
        ),
    };
    let started = Instant::now();
    let opened = Store::open(address, StoreResources::OF_TOOL).map_err(|error| error.to_string());
    let checked = opened.and_then(|store| {
        block_on(try_requests(&store, address)).map_err(|error| error.to_string())
    });
    for folder in new_folders {
        // Remove the directories that this check created. The broker may run as another user, so it must create them itself.
        let _ = std::fs::remove_dir(folder);
    }
    let elapsed_ms = started.elapsed().as_millis();
    match checked {
        Ok(Some(DamagedUpload::Accepted)) => Finding::warn(
            CHECK,
            format!(
                "{address} has accepted an upload that does not match its checksum, so damage in transit would go unnoticed"
            ),
            "use a server that verifies Content-MD5, or at least an https:// endpoint",
        ),
        Ok(_) => Finding::ok(
            CHECK,
            format!(
                "{address}: wrote, read, listed, copied and deleted an object, and aborted an upload, in {elapsed_ms} ms"
            ),
        ),
        Err(reason) => Finding::fail(CHECK, reason, fix),
    }
}

/// Tries the requests that a broker makes, and returns how the store treats an upload with a wrong checksum. Returns `None` if the store is a
/// directory, which has no checksums.
async fn try_requests(
    store: &Store,
    address: &StoreAddress,
) -> Result<Option<DamagedUpload>, StoreError> {
    let folder = Key::new(format!("preflight-{}", random::uuid()));
    store.check_requests(&folder).await?;
    match address {
        StoreAddress::Directory(_) => Ok(None),
        StoreAddress::Bucket { .. } => store
            .check_checksums(&folder.join("damaged"))
            .await
            .map(Some),
    }
}

fn permissions_of(service: CloudService) -> &'static str {
    match service {
        CloudService::S3 => {
            "s3:ListBucket, s3:GetObject, s3:PutObject, s3:DeleteObject and s3:AbortMultipartUpload"
        }
        CloudService::Google => {
            "storage.objects.{list,get,create,delete} and storage.multipartUploads.{create,abort}"
        }
        CloudService::Azure => "the permissions to list, read, write and delete blobs",
    }
}

#[cfg(test)]
mod tests {
    use super::super::Status;
    use super::*;

    #[test]
    fn a_usable_directory_passes_and_is_not_created() {
        let parent = tempfile::tempdir().unwrap();
        let finding = check(&StoreAddress::Directory(parent.path().join("a/b")));
        assert_eq!(finding.status, Status::Ok, "{finding}");
        assert_eq!(std::fs::read_dir(parent.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_store_that_is_a_file_fails_and_is_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let finding = check(&StoreAddress::Directory(file.path().into()));
        assert_eq!(finding.status, Status::Fail);
        assert!(
            finding.found.contains(file.path().to_str().unwrap()),
            "{finding}"
        );
    }
}
