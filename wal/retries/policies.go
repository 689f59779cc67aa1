package retries

import (
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

var (
	routePause  = retry.Backoff{Min: 5 * time.Millisecond, Max: 200 * time.Millisecond}.Delay
	appendPause = retry.Backoff{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}.Jittered
	slowPause   = retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}.Jittered
	firstPause  = retry.Backoff{Min: 20 * time.Millisecond, Max: time.Second}.Delay
	clientPause = retry.Backoff{Min: 2 * time.Millisecond, Max: time.Second}.Jittered
	backupPause = retry.Backoff{Min: 200 * time.Millisecond, Max: 5 * time.Second}.Jittered
)

func every(d time.Duration) func(int) time.Duration { return func(int) time.Duration { return d } }

// The policies of a node, for the calls that it serves.
var (
	// AtWriter is for a call or batch whose client does the other retries.
	AtWriter = Policy{retry: moved, pause: routePause}
	// Post is for an HTTP append without a producer, which would be stored twice.
	Post = Policy{retry: moved | unavailable | closed, never: uncertain, pause: routePause}
	// RepeatablePost is for all other requests of the HTTP API.
	RepeatablePost = Policy{retry: moved | unavailable | closed | uncertain, pause: routePause}
	// OvertakingPost is for an HTTP append that may have overtaken its producer's first one.
	OvertakingPost = Policy{retry: expired, pause: firstPause}
	// Watch is for the call that waits for a log's next entry on behalf of live HTTP readers.
	// They wait through an outage.
	Watch = Policy{retry: moved | unavailable | busy | closed | ended, never: uncertain | lasting, pause: every(100 * time.Millisecond)}
	// FollowEntries is for a follower's read of /v1/entries, which waits through an outage too.
	// A node that is short of memory ends the read instead.
	FollowEntries = Policy{retry: moved | unavailable | closed | ended, never: busy | uncertain | lasting, pause: every(time.Second)}
	// RemoteRead is for a read at a journal log's writer. This node serves the next attempt.
	RemoteRead = Policy{retry: moved | unavailable | busy | closed, pause: routePause}
	// Follow is for opening a following read again, which waits for a take-over.
	Follow = Policy{retry: unavailable | busy, pause: routePause}
	// Cursor is for a cursor call that must not take effect twice.
	Cursor = Policy{retry: unavailable | busy, pause: slowPause}
	// RepeatableCursor is for the other cursor calls.
	RepeatableCursor = Policy{retry: unavailable | busy | uncertain, pause: slowPause}
	// SubscriptionChange is for a call about a subscription that must not take effect twice.
	SubscriptionChange = Policy{retry: unavailable | busy, pause: routePause}
	// Subscription is for the other calls about a subscription.
	Subscription = Policy{retry: unavailable | busy | uncertain, pause: routePause}
	// OpenStream is for opening the producer of a streaming append, or checking it.
	OpenStream = Policy{retry: moved | unavailable | uncertain | ended, never: busy, pause: appendPause}
	// Resend is for a batch under a producer, which is sent again unchanged.
	Resend = Policy{retry: moved | unavailable | uncertain | ended | busy, pause: appendPause}
	// BorrowProducer is for opening the anonymous producer of a single append, also after the log has forgotten it.
	BorrowProducer = Policy{retry: moved | unavailable | uncertain | ended | expired, never: busy, pause: appendPause}
)

// The policies of the Go client and of the commands.
var (
	// DeduplicatedAppend is for an atomic or conditional append, which is stored once however often it is sent.
	DeduplicatedAppend = Policy{retry: unavailable | busy | uncertain, pause: clientPause}
	// CommitSnapshot outlasts an election, so that a long upload is not wasted.
	CommitSnapshot = Policy{retry: moved | unavailable | busy | uncertain, pause: clientPause}
	// LargeValue is for the calls around a large value's chunks, which wait through an outage as an append does.
	LargeValue = Policy{retry: unavailable | busy, pause: clientPause}
	// Import is for the calls and batches of a restore or a mirror. Its patience outlasts a take-over or a restart.
	Import = Policy{retry: moved | unavailable | busy | uncertain, pause: slowPause, patience: 2 * time.Minute}
	// AppendRecords is for the batch of an idempotent Kafka producer. The call is a stream, which a node ends when its
	// token expires, whatever the call has done.
	AppendRecords = Policy{retry: unavailable | busy | uncertain, alsoUnknown: unauthenticated, pause: slowPause}
	// Outage is for a command that waits until the cluster is available again.
	Outage = Policy{retry: unavailable | busy, pause: every(time.Second)}
	// FollowerCommit is for the cursor of a command that follows a log.
	FollowerCommit = Policy{retry: unavailable | busy | uncertain, pause: every(time.Second)}
	// ExportPass is for a pass of an export that follows a log. The export has its own interval between passes.
	ExportPass = Policy{retry: unavailable | busy | storeDown | timedOut, pause: every(0)}
	// BackupSnapshot is for the metadata of a backup. Its attempts cover an election, and another client's snapshot.
	BackupSnapshot = Policy{retry: unavailable | busy, pause: backupPause, attempts: 8}
)
