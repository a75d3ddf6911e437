//! An execution as an OpenTelemetry trace: one span for the execution, and one for each stage.
//!
//! The ids are derived from the execution's id. An agent can therefore be given its span while the
//! stage runs, also after a restart, without any stored state.

use std::ops::Range;

use pointsman_base::{Timestamp, stable_hash};
use serde_json::{Value, json};

use super::{ExecutionId, ExecutionView, StageState, StageView, State};

/// The stage name that stands for the whole execution in the id of a span.
const WHOLE_EXECUTION: &str = "";

// Values of OTLP's enums.
const SPAN_KIND_INTERNAL: u8 = 1;
const STATUS_CODE_OK: u8 = 1;
const STATUS_CODE_ERROR: u8 = 2;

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

/// The id of a stage's span, or with [`WHOLE_EXECUTION`] that of the execution's span.
fn span_id(execution: &ExecutionId, stage: &str) -> String {
    format!(
        "{:016x}",
        stable_hash(format!("span {stage} of {execution}").as_bytes())
    )
}

/// A finished execution as the body of a request to a collector (OTLP over HTTP, JSON).
pub fn spans(view: &ExecutionView, site: &str) -> Value {
    let ended = view.ended.unwrap_or(view.started);
    let mut spans = vec![execution_span(view, ended)];
    spans.extend(
        view.stages
            .iter()
            .filter_map(|stage| stage_span(view, stage, ended)),
    );

    let resource = [
        attribute("service.name", "pointsman"),
        attribute("service.version", env!("CARGO_PKG_VERSION")),
        attribute("service.instance.id", site),
    ];
    json!({"resourceSpans": [{
        "resource": {"attributes": resource},
        "scopeSpans": [{"scope": {"name": "pointsman.workflow"}, "spans": spans}],
    }]})
}

fn execution_span(view: &ExecutionView, ended: Timestamp) -> Value {
    let mut attributes = vec![
        attribute("pointsman.execution", &view.id.0),
        attribute("pointsman.from", &view.deactivate),
        attribute("pointsman.to", &view.activate),
        attribute("pointsman.state", view.state.describe()),
        attribute("pointsman.cause", &view.cause.to_string()),
    ];
    if let Some(why) = &view.why {
        attributes.push(attribute("pointsman.why", why));
    }

    let error = (view.state == State::Failed).then_some(view.why.as_deref().unwrap_or_default());
    let mut span = span(
        view,
        WHOLE_EXECUTION,
        &view.workflow,
        view.started..ended,
        attributes,
    );
    span["status"] = status(error);
    span
}

/// `None` if the stage never began. A stage that has not ended lasts until the execution's end.
fn stage_span(
    view: &ExecutionView,
    stage: &StageView,
    execution_ended: Timestamp,
) -> Option<Value> {
    let period = stage.began?..stage.ended.unwrap_or(execution_ended);
    let error = (stage.state == StageState::Failed).then_some(stage.why.as_str());

    let mut span = span(
        view,
        &stage.name,
        &stage.name,
        period,
        stage_attributes(stage),
    );
    span["parentSpanId"] = span_id(&view.id, WHOLE_EXECUTION).into();
    span["status"] = status(error);
    Some(span)
}

fn stage_attributes(stage: &StageView) -> Vec<Value> {
    let mut attributes = vec![
        attribute("pointsman.agent", &stage.agent),
        attribute("pointsman.state", stage.state.as_str()),
        json!({"key": "pointsman.attempts", "value": {"intValue": stage.attempts.to_string()}}),
        attribute("pointsman.why", &stage.why),
    ];
    for (name, value) in &stage.outputs {
        attributes.push(attribute(&format!("pointsman.output.{name}"), value));
    }

    attributes
}

fn span(
    view: &ExecutionView,
    stage: &str,
    name: &str,
    period: Range<Timestamp>,
    attributes: Vec<Value>,
) -> Value {
    json!({
        "traceId": trace_id(&view.id),
        "spanId": span_id(&view.id, stage),
        "name": name,
        "kind": SPAN_KIND_INTERNAL,
        "startTimeUnixNano": period.start.as_nanosecond().to_string(),
        "endTimeUnixNano": period.end.as_nanosecond().to_string(),
        "attributes": attributes,
    })
}

fn status(error: Option<&str>) -> Value {
    match error {
        Some(message) => json!({"code": STATUS_CODE_ERROR, "message": message}),
        None => json!({"code": STATUS_CODE_OK}),
    }
}

fn attribute(key: &str, value: &str) -> Value {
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
