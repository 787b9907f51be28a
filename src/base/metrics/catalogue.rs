//! Defines every per-shard metric in one place, with its name on the metrics page and its description.

/// Defines an enum whose variants index an array of metrics. Each variant has an exported name and a help text.
macro_rules! catalogue {
    ($(#[$doc:meta])* $name:ident { $($variant:ident => ($exposed:literal, $help:literal),)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $(#[doc = $help] $variant,)+
        }

        impl $name {
            pub const ALL: &[Self] = &[$(Self::$variant,)+];
            pub(super) const COUNT: usize = Self::ALL.len();

            pub fn name(self) -> &'static str {
                match self { $(Self::$variant => $exposed,)+ }
            }

            pub fn help(self) -> &'static str {
                match self { $(Self::$variant => $help,)+ }
            }

            #[inline]
            pub(super) fn index(self) -> usize {
                self as usize
            }
        }
    };
}

catalogue! {
    /// Counts that only go up.
    Counter {
        Ticks => ("ticks", "Periodic ticks of this shard; if the count stops increasing, the shard is stuck"),
        ConnectionsAccepted => ("connections_accepted", "Client connections accepted by this shard"),
        ConnectionsRefused => ("connections_refused", "Client connections closed immediately because a connection limit was reached"),
        ConnectionsRejected => ("connections_rejected", "Connections closed because of invalid input: another protocol, an unknown API or \
             version, or a wrong length"),
        Logins => ("logins", "Successful SASL logins of new connections"),
        LoginsFailed => ("logins_failed", "SASL logins and re-authentications that were refused, timed out or broke the protocol"),
        Reauthentications => ("reauthentications", "Successful SASL re-authentications of open connections"),
        SessionsExpired => ("sessions_expired", "Connections closed because they sent a request after their SASL session had expired"),
        ConnectionsThrottled => ("connections_throttled", "New connections that waited because of max.connection.creation.rate or a \
             flood of failed logins"),
        ReadPauses => ("read_pauses", "Times that reading from a connection paused because the connection or shard reached \
             its limit of bytes in flight"),
        AuthorizationDenials => ("authorization_denials", "Requests, or items of a request, that the ACLs denied"),
        ProduceThrottles => ("produce_throttles", "Produce requests that exceeded their client's quota, so that the connection was muted"),
        FetchThrottles => ("fetch_throttles", "Fetch responses that exceeded their client's quota, so that the connection was muted"),
        RequestThrottles => ("request_throttles", "Requests that exceeded their client's request_percentage, so that the connection \
             was muted"),
        MutationThrottles => ("mutation_throttles", "Requests that exceeded their client's controller_mutation_rate, so that the \
             connection was muted"),
        MeshMessages => ("mesh_messages", "Messages sent to other shards"),
        MeshStalls => ("mesh_stalls", "Times that a message to another shard waited because the queue was full"),
        BatchesAppended => ("batches_appended", "Record batches appended to logs"),
        RecordsAppended => ("records_appended", "Records appended to logs"),
        DiskWriteBytes => ("disk_write_bytes", "Bytes written to segments and to the journal, including padding and rewritten pages"),
        ChecksummedBytes => ("checksummed_bytes", "Bytes over which the shard has computed a CRC"),
        AckBufferWriteBytes => ("ack_buffer_write_bytes", "Bytes stored in the ack buffer, including padding"),
        AckBufferFull => ("ack_buffer_full", "Times that the ack buffer filled up, so that acknowledgements had to wait for the disk"),
        JournalWriteBytes => ("journal_write_bytes", "Bytes written to the journal, including padding"),
        JournalWrites => ("journal_writes", "Writes to the journal"),
        JournalFull => ("journal_full", "Times that the journal filled up, so that acknowledgements had to wait for write-back"),
        DiskReadBytes => ("disk_read_bytes", "Bytes read from segments"),
        TailReadBytes => ("tail_read_bytes", "Bytes served to fetches from the cache's recent writes"),
        CacheBlockReadBytes => ("cache_block_read_bytes", "Bytes served to fetches from blocks that were read from disk, now or earlier"),
        CacheTailHits => ("cache_tail_hits", "Partition reads served from the cache's recent writes"),
        CacheBlockHits => ("cache_block_hits", "Partition reads served from cached or prefetched blocks, without waiting for the disk"),
        CacheMisses => ("cache_misses", "Partition reads that waited for the disk, not counting replication and scrubbing"),
        CacheEvictedBytes => ("cache_evicted_bytes", "Memory that the cache freed to stay within its limit"),
        FetchSessionsDeclined => ("fetch_sessions_declined", "Fetches that asked for a new session and got none, because the slots or the \
             memory for sessions were used up"),
        FetchSessionEvictions => ("fetch_session_evictions", "Fetch sessions evicted at the limit of slots or memory"),
        FetchSessionPartitionChecks => ("fetch_session_partition_checks", "Partitions that fetches in a session had to look at; idle \
             partitions are skipped"),
        SegmentsSealed => ("segments_sealed", "Segments that were sealed and truncated to their exact length"),
        LogTruncations => ("log_truncations", "Log truncations while the broker was running"),
        IsrShrinks => ("isr_shrinks", "Followers removed from the ISR of partitions that this shard leads"),
        IsrExpands => ("isr_expands", "Followers added to the ISR of partitions that this shard leads"),
        ReplicationSentBytes => ("replication_sent_bytes", "Replication bytes sent to other brokers, including acknowledgements, transaction requests and framing"),
        ReplicationReceivedBytes => ("replication_received_bytes", "Replication bytes received from other brokers"),
        ReplicationInPlaceBytes => ("replication_in_place_bytes", "Bytes of replicated batches received directly into chunks, without copying"),
        UncleanLeaderElections => ("unclean_leader_elections", "Unclean elections that a replica on this shard has won, including those after \
             unclean.recovery.timeout.ms"),
        DamagedReplicas => ("damaged_copies", "Times that a replica was found damaged"),
        RepairedSegments => ("repaired_segments", "Damaged segments that were repaired in place"),
        RepairFetchedBytes => ("repair_fetched_bytes", "Bytes that repairs in place have fetched from other replicas or the remote store"),
        ScrubbedBytes => ("scrubbed_bytes", "Bytes that scrubbing has read and checked"),
        ScrubPasses => ("scrub_passes", "Completed scrubbing passes over the shard's replicas in one log directory"),
        OffsetCommits => ("offset_commits", "Committed offsets, counting each partition of a commit"),
        GroupRebalances => ("group_rebalances", "Consumer group rebalances, counted as new generations"),
        GroupRecordsSkipped => ("group_records_skipped", "Damaged or unreadable __consumer_offsets records skipped while loading groups"),
        ShareDeliveries => ("share_deliveries", "Records delivered to members of share groups, including redeliveries"),
        ShareRedeliveries => ("share_redeliveries", "Records that a share group has delivered again"),
        ShareRecordsAccepted => ("share_records_accepted", "Records that members of share groups have accepted"),
        ShareRecordsRejected => ("share_records_rejected", "Records that members of share groups have rejected"),
        ShareRecordsExhausted => ("share_records_exhausted", "Records that share groups have given up at their delivery limit"),
        ShareDeadLetters => ("share_dead_letters", "Dead letters that the in-sync replicas of their topic have acknowledged"),
        ShareDeadLettersUncopied => ("share_dead_letters_uncopied", "Dead letters that lack the key and value to copy, because the record was \
             deleted, too large or undecodable"),
        ShareDeadLetterFailures => ("share_dead_letter_failures", "Failed attempts to write dead letters that have waited for more than a second"),
        ShareDeadLettersDropped => ("share_dead_letters_dropped", "Records finished without their dead letter, because a permanent refusal \
             had stopped their delivery"),
        ShareLocksExpired => ("share_locks_expired", "Record locks that have expired without an acknowledgement"),
        TransactionCommits => ("transaction_commits", "Committed transactions whose markers are written"),
        TransactionAborts => ("transaction_aborts", "Aborted transactions whose markers are written, including timeouts and fencing"),
        TransactionTimeouts => ("transaction_timeouts", "Transactions aborted because they exceeded their timeout"),
        TransactionalIdEvictions => ("transactional_id_evictions", "Idle transactional ids that expired early because new ids needed their memory"),
        TransactionLimitRefusals => ("transaction_limit_refusals", "Requests refused at a limit on transactional ids, open transactions or \
             partitions per transaction"),
        TransactionRecordsSkipped => ("transaction_records_skipped", "Damaged or unreadable __transaction_state records skipped while loading"),
        ClockSteps => ("clock_steps", "Forward or backward jumps of the wall clock"),
        BatchesRecompressed => ("batches_recompressed", "Produced batches recompressed to their topic's compression.type"),
        CleanerRuns => ("cleaner_runs", "Log compactions that reached the first uncleanable offset"),
        CleanerFailures => ("cleaner_failures", "Failed log compactions; the log is left unchanged and retried later"),
        CleanerReadBytes => ("cleaner_read_bytes", "Bytes that compaction read from segments"),
        CleanerWriteBytes => ("cleaner_write_bytes", "Bytes that compaction wrote to new segments"),
        CleanerRecordsRemoved => ("cleaner_records_removed", "Records removed by compaction"),
        CleanerMs => ("cleaner_ms", "Milliseconds spent in compaction, including waits"),
        RemoteSegmentsUploaded => ("remote_segments_uploaded", "Segments that were uploaded to the remote store and committed"),
        RemoteUploadBytes => ("remote_upload_bytes", "Bytes uploaded to the remote store, including indexes and manifests"),
        RemoteUploadRequests => ("remote_upload_requests", "Objects and parts of objects sent to the remote store"),
        RemoteUploadErrors => ("remote_upload_errors", "Failed attempts to upload segments or commit a manifest; they are retried"),
        RemoteObjectsDeleted => ("remote_objects_deleted", "Objects deleted from the remote store"),
        RemoteDeleteErrors => ("remote_delete_errors", "Failed attempts to list or delete objects; they are retried"),
        RemoteDownloadBytes => ("remote_download_bytes", "Bytes downloaded from the remote store"),
        RemoteDownloadRequests => ("remote_download_requests", "Read requests sent to the remote store"),
        RemoteFetchBytes => ("remote_fetch_bytes", "Bytes of record batches served to consumers from the remote store"),
        RemoteReadErrors => ("remote_read_errors", "Downloads that failed or returned a missing or damaged object"),
        RemoteResets => ("remote_resets", "Times that a replica emptied its log to continue after evicted records"),
        ShortageRetries => ("shortage_retries", "Operations retried because file descriptors or kernel memory ran out"),
        DescriptorRefusals => ("descriptor_refusals", "Times that a segment file could not be opened because file descriptors ran out"),
        DiskErrors => ("disk_errors", "Disk operations that failed or transferred too few bytes"),
        RemoteObjectsRepaired => ("remote_objects_repaired", "Missing or damaged manifests, pages and indexes that were recovered and written again"),
    }
}

catalogue! {
    /// Current values, which can go up and down.
    Gauge {
        Connections => ("connections", "Open client connections"),
        RequestsInFlight => ("requests_in_flight", "Requests received and not yet answered"),
        RequestBytesInFlight => ("request_bytes_in_flight", "Bytes of requests received and not yet answered"),
        ReplyBytesInFlight => ("reply_bytes_in_flight", "Bytes of unsent responses, plus bytes reserved for responses to requests in flight"),
        MeshQueueMessages => ("mesh_queue_messages", "Messages queued for other shards"),
        FetchesWaiting => ("fetches_waiting", "Fetch requests waiting for data"),
        FetchSessions => ("fetch_sessions", "Incremental fetch sessions of this shard's connections"),
        FetchSessionPartitions => ("fetch_session_partitions", "Partitions cached in fetch sessions"),
        FetchSessionBytes => ("fetch_session_bytes", "Approximate memory used by fetch sessions"),
        AcksWaiting => ("acks_waiting", "Produce requests waiting to be acknowledged"),
        Partitions => ("partitions", "Partitions that this shard owns"),
        PartitionsNotOpen => ("partitions_not_open", "Partitions that this shard could not open, usually because the disk is full; they \
             return KAFKA_STORAGE_ERROR until a retry succeeds"),
        UnderReplicatedPartitions => ("under_replicated_partitions", "Partitions led by this shard that have fewer in-sync replicas than their replication factor"),
        UnderMinIsrPartitions => ("under_min_isr_partitions", "Partitions led by this shard whose ISR is smaller than min.insync.replicas"),
        UnverifiedPartitions => ("unverified_partitions", "Partitions led by this shard that are read-only after an unclean stop, until a second \
             replica returns"),
        ReassigningPartitions => ("reassigning_partitions", "Partitions led by this shard that have a reassignment in progress"),
        AddingReplicas => ("adding_replicas", "Replicas that reassignments add to the partitions led by this shard, and that are not in sync yet"),
        ReassignmentLagOffsets => ("reassignment_lag_offsets", "Offsets that those replicas still have to copy, in total"),
        FollowerLagOffsetsMax => ("follower_lag_offsets_max", "Largest follower lag in offsets, among the followers that have reported to this shard"),
        FollowerLagMsMax => ("follower_lag_ms_max", "Longest time in milliseconds since a follower of this shard was fully caught up"),
        FollowerLastFetchMsMax => ("follower_last_fetch_ms_max", "Longest time in milliseconds since this shard heard from one of its followers"),
        MetadataVersion => ("metadata_version", "Metadata updates that this shard has applied since the broker started"),
        MetadataLagMs => ("metadata_lag_ms", "Age in milliseconds of the oldest metadata update that this shard has not yet applied"),
        Groups => ("groups", "Consumer groups, including groups that only have committed offsets"),
        GroupMembers => ("group_members", "Members of consumer groups"),
        GroupBytes => ("group_bytes", "Approximate memory used by consumer groups, their members and committed offsets"),
        ShareSessions => ("share_sessions", "Share sessions of the broker, reported by its first shard"),
        SharePartitions => ("share_partitions", "Pairs of a share group and a partition whose state this shard has in memory"),
        ShareRecordsArchiving => ("share_records_archiving", "Records that share groups have given up, and that wait for their dead letters"),
        ShareLocks => ("share_locks", "Records that members of share groups hold"),
        GroupPartitionsLoading => ("group_partitions_loading", "Partitions of __consumer_offsets whose groups are not loaded yet"),
        TransactionalIds => ("transactional_ids", "Transactional ids that this shard coordinates"),
        TransactionsOpen => ("transactions_open", "Transactions coordinated by this shard that are ongoing or wait for their markers"),
        CoordinatorOldestTransactionAgeS => ("coordinator_oldest_transaction_age_seconds", "Age of the oldest of those transactions"),
        TransactionBytes => ("transaction_bytes", "Approximate memory used by transactional ids and the partitions of open transactions"),
        TransactionPartitionsLoading => ("transaction_partitions_loading", "Partitions of __transaction_state that are not loaded yet"),
        TailCacheBytes => ("tail_cache_bytes", "Cache memory that holds recent writes"),
        CacheBlockBytes => ("cache_block_bytes", "Cache memory that holds blocks read from disk"),
        CacheLimitBytes => ("cache_limit_bytes", "This shard's share of the cache's limit, which falls under memory pressure; a shard may \
             borrow what others leave unused"),
        FlushAheadBytes => ("flush_ahead_bytes", "Bytes between two background syncs: log.flush.ahead.bytes, or the value chosen for the disk"),
        WriteBackBytes => ("write_back_bytes", "Memory that holds records which are not in their segments yet"),
        AckBufferSizeBytes => ("ack_buffer_size_bytes", "Size of this shard's ack buffer; 0 if the shard runs without one"),
        AckBufferUsedBytes => ("ack_buffer_used_bytes", "Part of this shard's ack buffer that is not free for reuse"),
        JournalSizeBytes => ("journal_size_bytes", "Size of this shard's journal; 0 if the shard runs without one"),
        JournalUsedBytes => ("journal_used_bytes", "Part of this shard's journal that is not free for reuse"),
        SegmentsOpen => ("segments_open", "Segments with an open file"),
        FilesOpen => ("files_open", "Open log and index files"),
        DiskBytes => ("disk_bytes", "Disk space used by this shard's partitions"),
        SetAsideFiles => ("set_aside_files", "Files with damaged or truncated records in __set_aside; one shard reports for the whole broker"),
        CleanerDirtyPercentMax => ("cleaner_dirty_percent_max", "Highest dirty ratio of a compacted log at the cleaner's last check, in percent"),
        OldestOpenTransactionAgeSeconds => ("oldest_open_transaction_age_seconds", "Seconds for which the oldest open transaction has been open in a partition that this shard leads"),
        AbortedIndexBytes => ("aborted_index_bytes", "Memory used by the aborted-transaction indexes of this shard's partitions"),
        RemoteBytes => ("remote_bytes", "Bytes of record batches in the remote store, of the partitions that this shard leads"),
        RemoteUploadLagBytes => ("remote_upload_lag_bytes", "Bytes of sealed segments that are due for upload and not committed yet, in the \
             partitions that this shard leads"),
        DamagedSegments => ("damaged_segments", "Damaged segments that await their repair in place, or the salvage of an only replica"),
        ScrubPassSeconds => ("scrub_pass_seconds", "Time that scrubbing takes to read the shard's replicas on its slowest disk, at the rate of the current or last pass"),
        RecoveryRemainingBytes => ("recovery_remaining_bytes", "Bytes that the shard's background recovery of a log has yet to read"),
        RemoteUploadStallSeconds => ("remote_upload_stall_seconds", "Longest time for which a partition that this shard leads has had \
             an upload due without committing one"),
        RemoteDeletionsPending => ("remote_deletions_pending", "Deleted or no longer tiered topics whose objects may still be in the remote store; \
             one shard reports for the whole broker"),
        RemoteIndexCacheBytes => ("remote_index_cache_bytes", "Memory that holds manifests and indexes from the remote store"),
        RemoteDownloadsInFlightBytes => ("remote_downloads_in_flight_bytes", "Bytes that downloads in flight have requested from the remote store"),
        DirectIo => ("direct_io", "1 if this shard's segments use O_DIRECT, 0 if the file system does not support it"),
        ClockHeldMs => ("clock_held_ms", "Milliseconds of a forward clock jump that time-based retention is currently ignoring"),
        LogDirectoriesOffline => ("log_directories_offline", "Log directories that are offline after an I/O error"),
        RemoteStoreUnusable => ("remote_store_unusable", "1 if this broker lacks the cluster's remote store, cannot reach it, or misses objects in it; \
             one shard reports for the whole broker"),
        RemoteStoreConflict => ("remote_store_conflict", "1 if another copy of the cluster may be using the remote store, which stops uploads and \
             deletions; one shard reports for the whole broker"),
    }
}

catalogue! {
    /// The reasons for deleting a segment.
    Deletion {
        RetentionMs => ("retention_ms", "The segment's newest record was older than retention.ms"),
        RetentionBytes => ("retention_bytes", "The log exceeded retention.bytes"),
        DeleteRecords => ("delete_records", "The segment was below the log start offset"),
        LocalRetention => ("local_retention", "The segment was in the remote store and past local.retention.ms or local.retention.bytes"),
        DeletedTopic => ("deleted_topic", "The topic was deleted"),
        Reassigned => ("reassigned", "A reassignment removed the replica from this broker"),
    }
}

catalogue! {
    /// Latencies of operations other than client requests.
    Latency {
        DiskWrite => ("disk_write", "Time from submitting a segment or journal write to its completion"),
        DiskRead => ("disk_read", "Time from submitting a segment read to its completion"),
        GroupLoad => ("group_load", "Time to load one __consumer_offsets partition after this broker becomes its leader"),
        Fdatasync => ("fdatasync", "Time from submitting an fdatasync to its completion"),
    }
}

catalogue! {
    /// The stages into which a request's latency is divided.
    Stage {
        Queue => ("queue", "From the last byte of the request until the partition's shard starts to process it"),
        Execute => ("execute", "Decoding, validating, appending or looking up"),
        Disk => ("disk", "A fetch waits for a disk read; a produce waits for its write and, with acks=all, for the other replicas"),
        Wait => ("wait", "A fetch waits for min_bytes"),
        Total => ("total", "From the last byte of the request until the last byte of the response is passed to \
             the socket"),
    }
}

catalogue! {
    /// Why a replica cannot serve requests. The health check prints the text after "cannot serve requests:".
    UnavailableReason {
        LogDirOffline => ("log_dir_offline", "the log directory is offline"),
        LogMissing => ("log_missing", "the log is missing"),
        Recovering => ("recovering", "the log is being recovered in the background"),
        NotOpen => ("not_open", "the log cannot be opened"),
        DiskFull => ("disk_full", "the disk is full, so writes fail"),
        Damaged => ("damaged", "the log is damaged, and must be copied from another replica"),
        DamagedRecords => ("damaged_records", "no running replica can supply damaged records, so reads of them fail"),
        UnverifiedLeader => ("unverified_leader", "the log is read-only until it is compared with a second replica"),
        NotServing => ("not_serving", "a change of role, a truncation or a move has not ended"),
    }
}
