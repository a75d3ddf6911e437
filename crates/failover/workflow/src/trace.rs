//! An execution as an OpenTelemetry trace: one span for the execution, and one for each stage.
//!
//! The ids are derived from the execution's id. An agent can therefore be given its span while the
//! stage runs, also after a restart, without any stored state.

use std::collections::BTreeMap;

use pointsman_base::{Timestamp, stable_hash};
use serde_json::{Value, json};

use super::{ExecutionId, ExecutionView, StageState, StageView, State};

/// The trace context of a stage, for its agent (W3C Trace Context, `traceparent`).
pub fn traceparent(execution: &ExecutionId, stage: &str) -> String {
    format!(
        "00-{}-{}-01",
        trace_id(execution),
        span_id(execution, stage)
    )
}

fn trace_id(execution: &ExecutionId) -> String {
    let half = |which: &str| stable_hash(format!("trace {which} of {execution}").as_bytes());
    format!("{:016x}{:016x}", half("one"), half("two"))
}

/// The id of a stage's span; the whole execution's has an empty name.
fn span_id(execution: &ExecutionId, stage: &str) -> String {
    format!(
        "{:016x}",
        stable_hash(format!("span {stage} of {execution}").as_bytes())
    )
}

/// A finished execution as the body of a request to a collector (OTLP over HTTP, JSON).
pub fn spans(view: &ExecutionView, site: &str) -> Value {
    let ended = view.ended.unwrap_or(view.started);
    let mut attributes = vec![
        text("pointsman.execution", &view.id.0),
        text("pointsman.from", &view.deactivate),
        text("pointsman.to", &view.activate),
        text("pointsman.state", view.state.describe()),
        text("pointsman.cause", &view.cause.to_string()),
    ];
    attributes.extend(view.why.as_ref().map(|why| text("pointsman.why", why)));
    let failed = (view.state == State::Failed).then_some(view.why.as_deref().unwrap_or_default());
    let mut whole = span(view, "", &view.workflow, (view.started, ended), attributes);
    whole["status"] = status(failed);
    let stages = view.stages.iter().filter_map(|stage| {
        let times = (stage.began?, stage.ended.unwrap_or(ended));
        let mut span = span(view, &stage.name, &stage.name, times, of_stage(stage));
        span["parentSpanId"] = span_id(&view.id, "").into();
        span["status"] = status((stage.state == StageState::Failed).then_some(&stage.why));
        Some(span)
    });
    let spans: Vec<Value> = std::iter::once(whole).chain(stages).collect();
    let resource = [
        text("service.name", "pointsman"),
        text("service.version", env!("CARGO_PKG_VERSION")),
        text("service.instance.id", site),
    ];
    json!({"resourceSpans": [{
        "resource": {"attributes": resource},
        "scopeSpans": [{"scope": {"name": "pointsman.workflow"}, "spans": spans}],
    }]})
}

fn of_stage(stage: &StageView) -> Vec<Value> {
    let outputs: BTreeMap<String, &String> = stage
        .outputs
        .iter()
        .map(|(name, value)| (format!("pointsman.output.{name}"), value))
        .collect();
    let mut attributes = vec![
        text("pointsman.agent", &stage.agent),
        text("pointsman.state", stage.state.as_str()),
        json!({"key": "pointsman.attempts", "value": {"intValue": stage.attempts.to_string()}}),
        text("pointsman.why", &stage.why),
    ];
    attributes.extend(outputs.iter().map(|(name, value)| text(name, value)));
    attributes
}

fn span(
    view: &ExecutionView,
    stage: &str,
    name: &str,
    (began, ended): (Timestamp, Timestamp),
    attributes: Vec<Value>,
) -> Value {
    json!({
        "traceId": trace_id(&view.id),
        "spanId": span_id(&view.id, stage),
        "name": name,
        // INTERNAL
        "kind": 1,
        "startTimeUnixNano": began.as_nanosecond().to_string(),
        "endTimeUnixNano": ended.as_nanosecond().to_string(),
        "attributes": attributes,
    })
}

/// The status code is 1 for success and 2 for an error.
fn status(failed: Option<&str>) -> Value {
    match failed {
        Some(why) => json!({"code": 2, "message": why}),
        None => json!({"code": 1}),
    }
}

fn text(key: &str, value: &str) -> Value {
    json!({"key": key, "value": {"stringValue": value}})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_is_the_same_for_every_attempt_and_another_for_every_stage() {
        let execution = ExecutionId("failover-7-abcd".to_owned());
        let context = traceparent(&execution, "promote");
        assert_eq!(context, traceparent(&execution, "promote"));
        let parts: Vec<&str> = context.split('-').collect();
        assert_eq!(
            parts.iter().map(|part| part.len()).collect::<Vec<_>>(),
            [2, 32, 16, 2],
            "{context}"
        );
        let other = traceparent(&execution, "dial");
        assert_eq!(other.split('-').nth(1), Some(parts[1]), "one trace");
        assert_ne!(other.split('-').nth(2), Some(parts[2]));
        assert_ne!(
            traceparent(&ExecutionId("failover-8-abcd".to_owned()), "promote"),
            context
        );
    }
}
