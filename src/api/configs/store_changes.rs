//! Validates a change of `listener.name.NAME.ssl.*` by loading the key and trust stores that it names, as Kafka does.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;

use super::config_changes::ChangeRefusal;
use crate::admin_context::AdminContext;
use corelog_base::config::{AlterOperation, ResourceKind, listener_override};
use corelog_controller::{ConfigChange, ConfigResource, overrides_after};
use corelog_io::blocking;
use corelog_io::tls::ServerTls;

/// Rejects a change to this broker's configs if the key or trust stores that it names fail to load. The controller does all other validation.
pub async fn check(
    context: &impl AdminContext,
    changes: &mut [Result<ConfigChange, ChangeRefusal>],
) {
    let own = ConfigResource::Broker(context.config().node_id);
    // Checking the first match is enough, because the controller rejects a resource that a request names twice.
    let Some(slot) = changes
        .iter_mut()
        .find(|change| matches!(change, Ok(change) if change.resource == own))
    else {
        return;
    };
    if let Ok(change) = slot
        && let Err(reason) = load_stores(context, change).await
    {
        *slot = Err(ChangeRefusal {
            error: ResponseError::InvalidRequest,
            reason,
        });
    }
}

async fn load_stores(context: &impl AdminContext, change: &ConfigChange) -> Result<(), String> {
    let (image, config) = (context.image(), context.config());
    let alterations = change.settings.alterations();
    let set = alterations
        .iter()
        .filter(|alteration| alteration.operation != AlterOperation::Delete);
    let listeners: BTreeSet<&str> = set
        .filter_map(|alteration| listener_override(&alteration.name))
        .filter_map(|(listener, setting)| setting.name.starts_with("ssl.").then_some(listener))
        .collect();
    if listeners.is_empty() {
        return Ok(());
    }
    let before = image.broker_settings(Some(config.node_id));
    let Ok(after) = overrides_after(&change.settings, ResourceKind::Broker, &before, &config)
    else {
        return Ok(());
    };
    let changed = config
        .with_online(&image.broker_settings(None), &after)
        .map_err(|error| error.to_string())?;
    for name in listeners {
        let mut all = config.listeners.iter();
        if !all.any(|listener| {
            listener.name.eq_ignore_ascii_case(name) && listener.protocol.uses_tls()
        }) {
            return Err(format!(
                "this broker has no TLS listener named {name} for clients; to replace a store of the controller or peer listener, \
                 overwrite its file"
            ));
        }
        let settings = changed
            .tls_settings(name)
            .map_err(|error| error.to_string())?;
        let loaded = blocking::run(move || ServerTls::check(&settings)).await;
        loaded.map_err(|error| format!("listener {name}: {error}"))?;
    }
    Ok(())
}
