//! The calls of the pages (README.md). Each blocks, and uses the cluster with the rights of one session.

mod acls;
pub(crate) mod call;
mod deletion;
mod groups;
mod list;
mod overview;
mod place;
mod records;
mod settings;
mod topics;
mod users;

pub(crate) use records::export::Export;

use crate::access::mode::Effect::{self, Changes, Destroys, Reads};
use axum::routing::MethodFilter;
use call::{Answer, Call};
use client::Cluster;

type Handler = fn(&mut Cluster, &Call<'_>) -> Answer;

#[derive(Clone, Copy)]
pub(crate) struct Route {
    pub method: MethodFilter,
    pub path: &'static str,
    pub effect: Effect,
    pub handler: Handler,
}

const fn get(path: &'static str, handler: Handler) -> Route {
    Route { method: MethodFilter::GET, path, effect: Reads, handler }
}

const fn post(path: &'static str, effect: Effect, handler: Handler) -> Route {
    Route { method: MethodFilter::POST, path, effect, handler }
}

pub(crate) const ROUTES: &[Route] = &[
    get("/api/overview", overview::health),
    get("/api/charts", overview::charts),
    get("/api/settings", settings::list),
    post("/api/settings", Changes, settings::change),
    get("/api/topics", topics::list),
    post("/api/topics", Changes, topics::create),
    get("/api/topic", topics::describe),
    post("/api/topic/delete", Destroys, deletion::delete_topic),
    post("/api/topic/plan-trim", Reads, deletion::plan_trim),
    post("/api/topic/trim", Destroys, deletion::trim),
    post("/api/records/read", Reads, records::read),
    get("/api/record", records::read_one),
    post("/api/records", Changes, records::send::send),
    post("/api/records/resend", Changes, records::resend::resend),
    get("/api/groups", groups::list),
    get("/api/group", groups::describe),
    post("/api/group/seek", Changes, groups::seek),
    get("/api/transactions", groups::transactions),
    get("/api/users", users::list),
    post("/api/users", Destroys, users::create),
    post("/api/user/password", Destroys, users::change_password),
    post("/api/user/delete", Destroys, users::delete),
    get("/api/acls", acls::list),
    post("/api/acls", Destroys, acls::create),
    post("/api/acls/delete", Destroys, acls::delete),
];
