//! ListTransactions (key 66), versions 0 to 2. KIP-664, KIP-994 (a minimum duration, from version 1 on) and KIP-1152 (a pattern for the id,
//! from version 2 on).

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_transactions_response::TransactionState as WireTransaction;
use kafka_protocol::messages::{
    ListTransactionsRequest, ListTransactionsResponse, ProducerId as WireProducerId,
    TransactionalId as WireTransactionalId,
};
use regex_lite::{Regex, RegexBuilder};

use super::transaction_coordinator::{list, wrong_answer};
use crate::context::ApiContext;
use crate::error_code;
use crate::gate::{Gate, Operation, Resource};
use crate::reply::{PendingReply, Reply, RequestId};
use crate::text::text;
use corelog_base::model::TimestampMs;
use corelog_coordinator::transaction::{ListedTransaction, TransactionAnswer, TransactionState};
use corelog_io::executor;

/// Limits on the transactional id pattern, as text and compiled. They bound the time for one match. A larger pattern gets
/// INVALID_REGULAR_EXPRESSION.
const PATTERN_BYTES_MAX: usize = 1024;
const COMPILED_PATTERN_BYTES_MAX: usize = 64 * 1024;

/// Matching blocks the shard for a time that grows with the pattern's size times the transactional id's length. So an id longer than
/// `SHORT_ID_BYTES_MAX` is matched only if the compiled pattern fits in `COMPILED_PATTERN_FOR_LONG_IDS_BYTES_MAX`.
const SHORT_ID_BYTES_MAX: usize = 1024;
const COMPILED_PATTERN_FOR_LONG_IDS_BYTES_MAX: usize = 4 * 1024;

pub fn dispatch(
    context: &ApiContext,
    id: RequestId,
    request: ListTransactionsRequest,
) -> PendingReply {
    let context = context.clone();
    Box::pin(async move {
        let response = list_matching(&context, &request)
            .await
            .unwrap_or_else(|error| {
                ListTransactionsResponse::default().with_error_code(error.code())
            });
        let mut unknown_states = request.state_filters;
        unknown_states.retain(|name| !TransactionState::is_kafka_name(name));
        let response = response.with_unknown_state_filters(unknown_states);
        Ok(Reply::of(&id, &response)?.with_error_codes([response.error_code]))
    })
}

/// Lists this broker's transactions that match the request's filters. If a coordinator fails, the response has its error code and the
/// transactional ids of the other coordinators.
async fn list_matching(
    context: &ApiContext,
    request: &ListTransactionsRequest,
) -> Result<ListTransactionsResponse, ResponseError> {
    let filter = Filter::of(request, context.shard.clock().now())?;
    let mut response = ListTransactionsResponse::default();
    for reply in list(context).await {
        let transactions = match reply {
            Ok(TransactionAnswer::Listed(transactions)) => transactions,
            Ok(other) => wrong_answer(&other),
            Err(error) => {
                response.error_code = error_code::of_transaction(error).code();
                continue;
            }
        };
        for listed in transactions {
            let resource = Resource::TransactionalId(listed.id.as_str());
            if context.may_quietly(Operation::Describe, resource) && filter.matches(&listed)? {
                let transaction = WireTransaction::default()
                    .with_transactional_id(WireTransactionalId(text(listed.id.as_str())))
                    .with_producer_id(WireProducerId(listed.producer_id.0))
                    .with_transaction_state(text(listed.state.name()));
                response.transaction_states.push(transaction);
            }
            executor::yield_if_needed().await;
        }
    }
    Ok(response)
}

/// The filters of a ListTransactions request. An empty `states` or `producer_ids` set matches every transaction.
struct Filter<'a> {
    states: BTreeSet<&'a str>,
    producer_ids: BTreeSet<i64>,
    started_before: Option<TimestampMs>,
    pattern: Option<Pattern>,
}

struct Pattern {
    regex: Regex,
    takes_long_ids: bool,
}

impl<'a> Filter<'a> {
    fn of(request: &'a ListTransactionsRequest, now: TimestampMs) -> Result<Self, ResponseError> {
        let pattern = request.transactional_id_pattern.as_deref();
        let pattern = pattern.filter(|pattern| !pattern.is_empty());
        let pattern = pattern
            .map(|text| Pattern::compile(text).ok_or(ResponseError::InvalidRegularExpression));
        let duration_ms = request.duration_filter;
        Ok(Self {
            states: request.state_filters.iter().map(|name| &**name).collect(),
            producer_ids: request.producer_id_filters.iter().map(|id| id.0).collect(),
            started_before: (duration_ms >= 0)
                .then(|| TimestampMs(now.0.saturating_sub(duration_ms))),
            pattern: pattern.transpose()?,
        })
    }

    fn matches(&self, listed: &ListedTransaction) -> Result<bool, ResponseError> {
        let is_candidate = (self.states.is_empty() || self.states.contains(listed.state.name()))
            && (self.producer_ids.is_empty() || self.producer_ids.contains(&listed.producer_id.0))
            && self.started_before.is_none_or(|time| listed.started < time);
        match &self.pattern {
            Some(pattern) if is_candidate => pattern.matches(listed.id.as_str()),
            _ => Ok(is_candidate),
        }
    }
}

impl Pattern {
    /// Compiles `text` so that it must match a whole transactional id. Returns `None` if the pattern is invalid or too large.
    fn compile(text: &str) -> Option<Self> {
        let build = |text: &str, bytes_max| RegexBuilder::new(text).size_limit(bytes_max).build();
        // Compile the pattern alone first: an invalid pattern such as `a)(b` would become valid once it is wrapped in `^(?:...)$` below.
        if text.len() > PATTERN_BYTES_MAX || build(text, COMPILED_PATTERN_BYTES_MAX).is_err() {
            return None;
        }
        let anchored = format!("^(?:{text})$");
        Some(Self {
            regex: build(&anchored, COMPILED_PATTERN_BYTES_MAX).ok()?,
            takes_long_ids: build(&anchored, COMPILED_PATTERN_FOR_LONG_IDS_BYTES_MAX).is_ok(),
        })
    }

    fn matches(&self, id: &str) -> Result<bool, ResponseError> {
        if id.len() > SHORT_ID_BYTES_MAX && !self.takes_long_ids {
            return Err(ResponseError::InvalidRegularExpression);
        }
        Ok(self.regex.is_match(id))
    }
}
