//! The modules of 5df8be1c that are re-exports now. This file does not compile if one of their paths is lost.

#![allow(unused_imports)]

use corelog::{
    admin, api, authorizer, balance, broker, cli, client, config, controller, coordinator, group,
    health, io, metadata, metrics, model, partition, peer, protocol, quota, record, replication,
    sasl, server, shard, skew, storage, transaction,
};

mod in_api {
    use corelog::api::{
        admin_context, alter_configs, api_versions, context, create_partitions, create_topics,
        delete_groups, delete_records, delete_topics, describe_cluster, describe_configs,
        describe_groups, describe_log_dirs, describe_producers, describe_quorum,
        describe_topic_partitions, dispatch, error_code, fetch, fetch_session_cache,
        find_coordinator, gate, heartbeat, incremental_alter_configs, init_producer_id, join_group,
        leave_group, list_config_resources, list_groups, list_offsets, member_changes, metadata,
        offset_commit, offset_delete, offset_fetch, offset_for_leader_epoch, owners, produce,
        reply, reply_budget, sasl_session, scram_credentials, sync_group, throttle,
        update_features,
    };
}

mod in_io {
    use corelog::io::{
        answer, archive, atomic_file, blocking, boot, checksum_frame, chunk, clock, cpu_quota,
        descriptors, dir, dir_lock, disk, download, event, executor, exercise, file_error, fs,
        memory_limit, mesh, net, oneshot, os_error, page_allocator, page_toucher, parallel,
        periodic_thread, planted, random, reached, recv, simulation, terminal, tls, turns,
        worker_pool,
    };
}
