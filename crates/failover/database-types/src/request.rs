//! The request with which a cloud provider is asked for a promotion.

use serde::{Deserialize, Serialize};

/// A request to a provider to promote the candidate.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PromotionRequest {
    /// How far the request has progressed.
    pub state: RequestState,
    /// The facts that the promotion rules need to complete the request. The engine only stores
    /// them.
    pub terms: serde_json::Value,
}

/// How far a [`PromotionRequest`] has progressed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RequestState {
    /// The request is journaled, and the next attempt may send it.
    Announced,
    /// The request may have been sent, but it is unknown whether the provider has accepted it.
    Unconfirmed,
    /// The provider has accepted the request.
    Accepted,
}
