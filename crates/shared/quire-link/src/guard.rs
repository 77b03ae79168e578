//! Authorization of calls: which kind of node may make which.

use std::task::{Context, Poll};

use futures::future::{Either, Ready, ready};
use http::{Request, Response};
use tonic::Status;
use tower::{Layer, Service};

use crate::Role;
use crate::listen::Caller;

/// The permitted callers of gRPC calls that only storage nodes may make.
const STORAGE: &[Kind] = &[Kind::Storage];
const NODES: &[Kind] = &[Kind::Storage, Kind::Compute];
const ALL: &[Kind] = &[Kind::Storage, Kind::Compute, Kind::Admin];
const ADMIN: &[Kind] = &[Kind::Admin];
const COMPUTE: &[Kind] = &[Kind::Compute];
const PAGES: &[Kind] = &[Kind::Pages];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Storage,
    Pages,
    Compute,
    Admin,
}

/// The kinds of node that may make each gRPC call. Unlisted calls are allowed only for `quire admin`.
const CALLERS: &[(&str, &[Kind])] = &[
    ("Raft/Append", STORAGE),
    ("Raft/Appends", STORAGE),
    ("Raft/Vote", STORAGE),
    ("Raft/PreVote", STORAGE),
    ("Raft/InstallSnapshot", STORAGE),
    ("Raft/SendAhead", STORAGE),
    ("Raft/AppendAhead", STORAGE),
    ("Raft/TransferLeader", STORAGE),
    ("Members/BeginAnew", STORAGE),
    ("Members/Invite", STORAGE),
    ("Members/List", ALL),
    ("Members/WatchLeadership", ALL),
    ("Members/Announce", PAGES),
    ("Jobs/Run", STORAGE),
    ("Storage/Snapshot", NODES),
    ("Storage/Snapshots", NODES),
    ("Storage/Commit", NODES),
    ("Storage/Commits", NODES),
    ("Storage/TransactionOutcome", NODES),
    ("Storage/Listen", NODES),
    ("Storage/Follow", NODES),
    ("Storage/ReadDeltas", NODES),
    ("Storage/DescribeSegments", NODES),
    ("Storage/HoldSnapshots", NODES),
    ("Storage/Past", NODES),
    ("Indexes/AddRuns", NODES),
    ("Indexes/ClaimSegment", NODES),
    ("Indexes/Pick", NODES),
    ("Indexes/Seek", NODES),
    ("Pages/ReadPages", NODES),
    ("Pages/Scan", NODES),
    ("Pages/Upload", NODES),
    ("Files/Locations", COMPUTE),
    ("Files/List", COMPUTE),
    ("Files/Read", COMPUTE),
    ("Files/Put", COMPUTE),
    ("Files/AskCatalog", COMPUTE),
    ("Locks/Attach", NODES),
    ("Locks/Renew", NODES),
    ("Locks/Hold", NODES),
    ("Locks/List", NODES),
    ("Directory/Report", COMPUTE),
    ("Directory/History", COMPUTE),
    ("Directory/Expel", COMPUTE),
    ("Directory/Count", COMPUTE),
    ("Peers/Ask", COMPUTE),
    ("/worker.WorkerService/CoordinatorChannel", COMPUTE),
    ("/worker.WorkerService/ExecuteTask", COMPUTE),
    ("Tables/History", NODES),
    ("Tables/Publications", NODES),
    ("Admin/Status", ALL),
    ("Admin/Holds", ALL),
    ("Admin/ChangeMembers", ADMIN),
    ("Admin/Demote", ADMIN),
    ("Admin/Promote", ADMIN),
];

fn may_call(role: Role, path: &str) -> bool {
    let kind = match role {
        Role::Storage(_) => Kind::Storage,
        Role::Pages => Kind::Pages,
        Role::Compute => Kind::Compute,
        Role::Admin => Kind::Admin,
    };
    let method = path.strip_prefix("/quire.v1.").unwrap_or(path);
    let callers = CALLERS.iter().find(|(call, _)| *call == method).map_or(ADMIN, |(_, callers)| callers);
    callers.contains(&kind)
}

/// A tower layer that rejects calls which the caller's certificate does not permit. Without certificates, every call is allowed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Guard;

/// A service wrapped with per-call authorization.
#[derive(Clone, Debug)]
pub struct GuardedService<S>(S);

impl<S> Layer<S> for Guard {
    type Service = GuardedService<S>;

    fn layer(&self, service: S) -> GuardedService<S> {
        GuardedService(service)
    }
}

impl<S, B, R> Service<Request<B>> for GuardedService<S>
where
    S: Service<Request<B>, Response = Response<R>>,
    R: Default,
{
    type Response = Response<R>;
    type Error = S::Error;
    type Future = Either<Ready<Result<Response<R>, S::Error>>, S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let path = request.uri().path();
        if let Some(Caller { identity: Some(identity), address }) = request.extensions().get()
            && !may_call(identity.role, path)
        {
            tracing::warn!(%identity, ?address, path, "a call was refused that its caller may not make");
            let refused = Status::permission_denied(format!("{identity} may not call {path}"));
            return Either::Left(ready(Ok(refused.into_http())));
        }
        Either::Right(self.0.call(request))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_call_of_the_protocol_has_its_callers() {
        let protocol = [
            include_str!("../../../../proto/admin.proto"),
            include_str!("../../../../proto/files.proto"),
            include_str!("../../../../proto/locks.proto"),
            include_str!("../../../../proto/members.proto"),
            include_str!("../../../../proto/pages.proto"),
            include_str!("../../../../proto/peers.proto"),
            include_str!("../../../../proto/raft.proto"),
            include_str!("../../../../proto/storage.proto"),
        ];
        let mut calls = vec![];
        for file in protocol {
            let mut service = "";
            for line in file.lines().map(str::trim) {
                let name = |word| line.strip_prefix(word)?.split([' ', '(']).next();
                service = name("service ").unwrap_or(service);
                calls.extend(name("rpc ").map(|rpc| format!("{service}/{rpc}")));
            }
        }
        let known: Vec<&str> = CALLERS.iter().map(|(call, _)| *call).collect();
        calls.retain(|call| !known.contains(&call.as_str()));
        assert!(calls.is_empty(), "nobody has said who may call these: {calls:?}");
    }

    #[test]
    fn only_compute_nodes_give_tasks_and_read_their_rows() {
        for path in ["/worker.WorkerService/CoordinatorChannel", "/worker.WorkerService/ExecuteTask"] {
            assert!(may_call(Role::Compute, path) && !may_call(Role::Storage(1), path) && !may_call(Role::Admin, path), "{path}");
        }
    }

    #[test]
    fn a_compute_node_takes_no_part_in_raft() {
        assert!(may_call(Role::Compute, "/quire.v1.Storage/Commit") && may_call(Role::Storage(1), "/quire.v1.Raft/Vote"));
        assert!(!may_call(Role::Compute, "/quire.v1.Raft/Vote") && !may_call(Role::Admin, "/quire.v1.Storage/Commit"));
        assert!(!may_call(Role::Compute, "/quire.v1.Admin/Something") && may_call(Role::Admin, "/quire.v1.Admin/Something"));
    }
}
