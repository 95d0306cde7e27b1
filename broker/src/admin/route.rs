//! A route of the admin port with its description, so that the manual lists exactly the routes that exist.

use std::sync::Arc;

use axum::{
    Router,
    handler::Handler,
    routing::{MethodRouter, get, post},
};

/// A route that answers from an `S`.
#[cfg_attr(not(test), expect(dead_code, reason = "a test writes the manual from `method` and `about`"))]
pub(super) struct Route<S> {
    pub(super) method: &'static str,
    pub(super) path: &'static str,
    pub(super) about: &'static str,
    answer: MethodRouter<Arc<S>>,
}

impl<S: Send + Sync + 'static> Route<S> {
    pub(super) fn get<T: 'static>(
        path: &'static str,
        answer: impl Handler<T, Arc<S>>,
        about: &'static str,
    ) -> Self {
        Self { method: "GET", path, about, answer: get(answer) }
    }

    pub(super) fn post<T: 'static>(
        path: &'static str,
        answer: impl Handler<T, Arc<S>>,
        about: &'static str,
    ) -> Self {
        Self { method: "POST", path, about, answer: post(answer) }
    }

    pub(super) fn router(routes: impl IntoIterator<Item = Self>) -> Router<Arc<S>> {
        routes.into_iter().fold(Router::new(), |router, route| router.route(route.path, route.answer))
    }
}
