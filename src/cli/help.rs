//! The longer explanations that `--help` prints after a command's flags. They also go into the man pages and the command reference.

pub(super) const COMMON: &str = "\
Commands that take --bootstrap use the Kafka protocol, so they also work against Apache Kafka.

Timeouts: --timeout limits how long a command waits for the cluster without progress. The default is 10s, 70s for joining a group (which always \
gets at least 4s), and 2m for an outage while replicas move. After 2s of waiting, and every 10s after that, the command prints the broker, the \
request and the last error to stderr.

Names: write a name that starts with a hyphen after --, or join it to its flag, as in --topic=-orders. Output and logs show control characters \
and bidirectional overrides as escapes. Only `corelog consume` without --json prints keys, values and headers as they are.

Suggested commands: a command in a remedy or an error message repeats your -b, TLS and SASL flags, quoted for a POSIX shell. It never contains a \
password or a token. Words in capitals are placeholders.

Client properties: flags override the file in --command-config. A warning names the properties that a command does not apply. \
The file may set bootstrap.servers, security.protocol and sasl.mechanism, and these \
properties of the Java client (first line) or of librdkafka (second line):
  Trusted CAs
    ssl.truststore.location, .password, .certificates
    ssl.ca.location, ssl.ca.pem
  Client certificate, with ssl.key.password for an encrypted key
    ssl.keystore.location, .password, .key, .certificate.chain
    ssl.certificate.location, ssl.key.location, or their .pem forms
  No host name check
    ssl.endpoint.identification.algorithm=
    ssl.endpoint.identification.algorithm=none
  User and password
    username and password in sasl.jaas.config
    sasl.username, sasl.password
  OAuth client, for sasl.oauthbearer.token.endpoint.url (https:, http: or file:)
    clientId, clientSecret and scope in sasl.jaas.config, or
      sasl.oauthbearer.client.credentials.client.id and .secret
    sasl.oauthbearer.client.id, .client.secret, .scope
    http: beyond loopback needs CORELOG_ALLOW_HTTP_TOKEN_ENDPOINT=true
  CAs of the token endpoint
    ssl.truststore.* in sasl.jaas.config
    https.ca.location
  Amazon MSK's IAM login, with AWS_MSK_IAM or OAUTHBEARER
    its callback handlers, and awsProfileName or awsRole* in sasl.jaas.config
    sasl.mechanism=AWS_MSK_IAM

Any other ssl.* or sasl.* property of a client is an error. That includes Kerberos, SASL extensions, JWT assertions, other Java classes and turning \
certificate verification off. Unrelated properties, such as acks, and broker configs are ignored. Values may come from Kafka's config providers. \
Connections log in again before their session expires.";

pub(super) const PRODUCE: &str = "\
With acks=all, the producer is idempotent. It maps keys to the same partitions as Kafka's Java client.

Input that uses only CR as its line ending is split at CR. An empty line becomes an empty record, but --key-separator skips blank lines.

A JSON record has these fields:
  value         a string, null, or {\"base64\": \"...\"} for bytes that are not UTF-8; required
  key           the same forms; null if missing
  headers       [{\"name\": ..., \"value\": ...}] in the same forms; --header adds to them
  timestamp_ms  the current time if missing; retention counts from this time
  partition     chosen by key if missing; --partition overrides it
  topic, offset and timestamp_type are ignored

--json reads records only if the first line has exactly these eight fields, so your own JSON documents stay values. If that line has only some of \
them, the command warns, unless you pass --input-format text. With --input-format json, an unknown field makes a line invalid. At an invalid line, \
the command sends the lines before it and exits with 1.

With --encode, each value is JSON in the form that `corelog consume --decode` prints, and the record gets the schema's id as a prefix. In a JSON \
record, \"value\" is then that JSON itself. A line that does not match the schema is invalid. The command registers no schema.

Examples:
  seq 6 | sed 's/.*/customer-&:payment &/' | corelog produce payments --key-separator :
  corelog consume payments --until-end --json | corelog produce payments-copy --json";

pub(super) const CONSUME: &str = "\
The command filters by key and header itself, so it reads all records. Without --until-end, it waits for an --until-time that is still to come.

With --isolation read_committed, --until-end, --from latest and --from -N count from the first record of the oldest open transaction. Transaction \
markers are never printed, but -N counts their offsets.

With --decode, --json has the decoded JSON as \"key\" and \"value\", and the id or GUID as key_schema_id and value_schema_id (null for what was not \
decoded). A record that cannot be decoded is reported on stderr and printed as it is, and the command later exits with 3. If the registry is \
unreachable or denies access, the command exits with 1 and does not commit the record. --key compares the bytes before decoding.

With --group, the command uses the range assignor. On the first SIGINT or SIGTERM it commits its offsets (for at most 2s), leaves the group (at \
most 1s) and exits with 0. It waits at most 4s for a blocked stdout.

With --share-group, the group's configs share.auto.offset.reset (default: latest) and share.isolation.level decide what is read. The broker \
delivers whole batches, so --max-messages may release records, which uses up one of their deliveries (share.delivery.count.limit).

Examples:
  corelog consume payments --until-end --format '%p:%o %k=%v [%h]'
  corelog consume payments --from -1 --until-end --json";

pub(super) const SCHEMA: &str = "\
These commands use Confluent's REST API, so they also work against other registries. A user and password are sent with HTTP basic authentication, \
and a token as a bearer token: only if the registry asks, and only over https or to loopback. A URL without a scheme uses https if any TLS flag is set.

`register` and `check` exit with 3 if the schema is invalid or incompatible, and with 1 if the registry is unreachable or refuses for another reason. \
In JSON, result is registered, compatible, incompatible or invalid, and messages has the reasons. `show` prints only the schema, so you can redirect \
it to a file. Its JSON also has the id, the type and the references.

Examples:
  corelog schema register payments-value payment.avsc --reference com.example.Money=money@2
  corelog schema check payments-value payment.avsc --registry https://kafka-1:8081
  corelog schema compatibility payments-value --set FULL_TRANSITIVE";

pub(super) const TOPIC_LIST: &str = "\
SIZE (size_bytes in JSON) is the sum of each partition's largest replica, without indexes and preallocated space. ALL-REPLICAS (replicated_bytes) \
counts all replicas on the brokers that answer. A value is - (null) if it is unknown for one of the partitions.";

pub(super) const DELETE_RECORDS: &str = "\
The command refuses the whole request for an internal topic, a topic whose cleanup.policy is only compact, an offset beyond a partition's end, or \
a time in the future. In JSON, each partition's state is planned, deleted, unchanged or failed. After a failure, it is safe to repeat the same offset.";

pub(super) const REMOTE_DELETIONS: &str = "\
Before the command changes a tiered topic, it says on stderr what that deletes from the remote store, even while the store is down. In JSON, \
remote_deletions then lists the partitions with their extent: all, part, at_most (for retention) or unknown (no leader answered). A known extent has \
start_offset, end_offset (exclusive), the leader's local_start_offset, and bytes, which may be null.";

pub(super) const RESTORE: &str = "\
The command copies the topic's objects into the cluster's own store and then creates the topic. It never changes the source. After an interruption, \
run it again: it continues with the objects that are not copied yet.

It needs the store's credentials in its environment. With file://, run it as the brokers' user on a machine that has the directory. With ACLs, it needs \
Create on the topic, and Alter and DescribeConfigs on the cluster.";

pub(super) const HOT: &str = "\
Keys are hidden unless every leader of the topic has hot.keys.visible=true, so they are always hidden on Apache Kafka. The config controls only this \
display: a client that may fetch a topic can read its keys.

Use --next if producers set their own timestamps, or if retention deletes records within the period.

Record counts come from offsets. Bytes per second are estimated from the average record size. Shards show only this topic's load.

Keys come from a sample of up to 64 MiB, which is spread evenly over the period and fetched as a consumer would fetch it. A sketch of 16,384 keys \
counts them, so two keys whose shares differ by a few percent can swap places. A key counts separately in each partition, and its first 128 bytes are shown.

Compaction removes the records of hot keys first, which makes their shares too low. The command then warns (missing_share in JSON). Record counts \
can be too low without a warning. Choose a period that has not been compacted yet.";

pub(super) const GROUP_LIST: &str = "\
LAG (lag in JSON) counts the offsets after the committed offsets, in all partitions of the group's topics. A partition without a committed offset \
counts from the start of its log. TIME-LAG (lag_seconds) is the age of the oldest unread batch. Both are - (null) if they are unknown in one \
partition, as when it is offline. A transaction marker takes an offset, so a group that has read all of a transactional topic can show a lag of 1 \
for each partition. The lag of a share group counts the offsets from its start offsets on that are not yet accepted or given up.";

pub(super) const TRANSACTION: &str = "\
`abort --topic` refuses a transaction that its coordinator still tracks.

With ACLs, use `list --hanging` and `abort --topic` only as a user who may describe every transactional id. Brokers hide the other ids, so their \
transactions would seem to hang. Both commands also need Describe on the topic __transaction_state, to check that every coordinator is online.";

pub(super) const ACL: &str = "\
`list --topic orders` shows every ACL that applies to the topic, including prefixes and *. `remove --topic orders` removes only the ACLs of exactly \
that name. For a transactional producer, add --transactional-id to --producer.";

pub(super) const USER: &str = "\
`alter` and `delete` apply to every mechanism that the user has, unless you pass --mechanism. Kafka's API changes one credential at a time, so repeat \
a command that fails halfway. Repeat a `create` as `alter`.";

pub(super) const PARTITION: &str = "\
These rules also apply to `cluster rebalance`, `cluster drain` and `topic alter --replication-factor`.

With --yes, a command plans again, starts all moves at once, and finally transfers each moved partition to its preferred leader. The estimated time \
is what the busiest broker needs at the throttle's rate less the ingest, or at 100 MB/s.

A plan file is UTF-8, or UTF-16 with a byte order mark. Its optional log_dirs has an absolute path or \"any\" for each replica:
  {\"version\": 1, \"partitions\": [{\"topic\": \"payments\", \"partition\": 0, \"replicas\": [3, 2]}]}

--throttle sets Kafka's four *.replication.throttled.* configs, and restores their previous values at the end. If the command is killed, or the cluster \
is unreachable for too long, the moves continue and the throttle stays. `moves --wait` and `cancel` remove the throttles of all topics and running \
brokers once no move is copying.

Moves between the log directories of one broker follow the moves between brokers, and are then planned again. Their throttle is \
replica.alter.log.dirs.io.max.bytes.per.second. JSON lists them in log_dir_moves. A rebalance evens out the used share of each disk, to within 5 % of \
the logs' average share. It skips cordoned and offline directories.

A command refuses, changes nothing and prints no JSON in these cases:
  rebalance, drain, --throttle  any move is in progress, including one of self-healing
  rebalance                     a broker that has replicas is down
  move, topic alter             one of the partitions is moving or has no leader
  move                          the plan is malformed (exit code 2), or names an unknown
                                partition, or a new replica's broker is unknown, down,
                                draining or too full
  drain, topic alter            too few brokers would remain, or none has room
  drain --log-dir               the directory is offline, or the others lack room

In JSON, status is planned, started, completed, cancelled or failed. Each partition's state is planned, in_progress, completed, cancelled, rejected or \
superseded. The exit code is 1 for the last three, and if a drained broker still has replicas. A broker stays draining after Ctrl-C.

If two commands give a partition different targets at the same moment, the later command's moves are rejected, in groups of 1,000, and its throttle \
stays. A move is superseded if `kafka-reassign-partitions.sh --additional` replaces its target.";

pub(super) const LOG: &str = "\
dump and verify also read the journal. JSON reports its batches as only_in_journal (dump) and journal_batches (verify). On a running broker, the last \
batch of a log can appear incomplete.";

pub(super) const MIRROR: &str = "\
--source and --source-config name the cluster that has the original topics, also for `back`. --bootstrap and the other connection flags name the \
target, which is a Corelog cluster.

With ACLs, these suffice for the mirror, for `corelog migrate` and for its script:
  the source's user
    topics        Read, DescribeConfigs; for `back` also Write, and Alter to add partitions
    groups        Describe, DescribeConfigs; for `back` also Read
    cluster       Describe, DescribeConfigs; for `back` to Kafka before 2.8 also IdempotentWrite
  the target's user
    topics        All, also on __corelog_mirror
    groups        Read, AlterConfigs
    cluster       Alter, AlterConfigs
`status` needs only Describe and DescribeConfigs on the topics, and Read on __corelog_mirror.

Examples:
  corelog mirror run --source kafka-1:9092 -b corelog-1 --rate 50MB/s
  corelog mirror status -b corelog-1
  corelog mirror promote --topics 'orders|payments-.*' -b corelog-1";

pub(super) const MIRROR_RUN: &str = "\
The command only reads the source, and keeps no local state. It is safe to kill it, or to run two. It exits with 1 if a cluster is unreachable \
at the start or is the wrong one, and waits out every later outage. Progress goes to stdout, and problems to stderr.

New topics, new partitions and changed configs follow. A topic that already exists on the target is never adopted. With --topics, include \
_schemas to copy a schema registry. After a promotion, the command keeps watching the source for late writes and new topics.

The metrics start with corelog_mirror_: copied_bytes_total, partitions by state, unmirrored_topics and warnings, and by topic lag_offsets, \
lag_seconds and lost_offsets.";

pub(super) const MIRROR_STATUS: &str = "\
If the command cannot reach the source, it shows the source's ends that the mirror last reported.

States:
  copying     the mirror is running
  waiting     a broker or a leader is unavailable, or a quota lets nothing through, and the mirror retries
  stopped     NOTE (problem in JSON) says what to do
  unattended  no mirror has reported for about 15s, or the last one has exited
  fenced      a promotion is running or was interrupted
  promoted    the topic accepts producers

The exit code is 3 for stopped, unattended and fenced partitions, for a topic that cannot be mirrored, and for late writes to the source of a \
promoted topic.";

pub(super) const MIRROR_TRIM: &str = "\
Before Kafka 2.8, a recreated topic can pass for the old one. So the mirror follows no log start of such a source, and no config that would delete \
copied records. This command applies both, as they are now. Run it only if the topics were not recreated. It exits with 3 if it leaves a topic out, \
because that topic's source is missing or contradicts the copy.";

pub(super) const MIRROR_PROMOTE: &str = "\
Stop the producers first. The command waits up to --timeout until the source's ends are copied, stand still for 1.5s and have no open \
transaction. Every topic that the mirror selects must have a copy, unless --topics leaves it out. \
Otherwise it exits with 1 and promotes nothing. It then copies the groups' offsets, and returns once every leader accepts producers. \
The exit code is 3 if a producer wrote to the source in between. After an interruption, repeat the command.";

pub(super) const MIRROR_BACK: &str = "\
Stop the clients first. The command refuses if the source has changed since the promotion, and deletes nothing. Before its first write, it \
checks the user's ACLs, the in-sync replicas, and every record against the source's limits for sizes, timestamps and keys. It also refuses if \
the source would keep a key whose tombstone the target has compacted away. It can be repeated, also after \
a kill, and then returns only what is new. It exits with 3 if it must be repeated because clients were still running.

Only committed records are returned, without their transactions. If that changes offsets, the groups' offsets are translated. A topic with \
LogAppendTime gets new timestamps. Topics and configs that were added after the promotion are not returned.";
