package fsm

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

const anyNumber = math.MaxUint64 // the longest varint

func longestText(n int) string { return strings.Repeat("x", n) }

func largestConfig() LogConfig {
	return LogConfig{
		EntryBytesMax: EntryBytesMaxLimit, Dedicated: true, Zone: longestText(LabelBytesMax), RetentionAge: -1, RetentionBytes: anyNumber,
		Journal: true, Attributes: longestText(attributesBytesMax), Key: fragment.KeyID{1},
		Topic:      fragment.Topic{ID: anyNumber, Partitions: PartitionsMax, Settings: longestText(topicSettingsBytesMax)},
		Compaction: fragment.Compaction{Enabled: true, TombstoneAge: -1, MinLag: -1, MaxLag: -1, DirtyRatio: 1},
	}
}

// These are the proposed commands that have lists. None of them carries extents.
func TestLargestCommandsCanBeProposed(t *testing.T) {
	name := longestText(NameBytesMax)
	point := &fsmpb.ForkLog{Source: anyNumber, At: anyNumber, TimeMicros: -1, Base: new(uint64(anyNumber))}
	for _, c := range []*fsmpb.Command{
		NewForkTopic(NewCreateTopic(name, largestConfig(), -1, name).GetCreateTopic(), anyNumber, slices.Repeat([]*fsmpb.ForkLog{point}, PartitionsMax)),
		NewExpire(-1, slices.Repeat([]Expiry{{Log: anyNumber, Version: anyNumber, Before: anyNumber}}, ExpiriesMax)),
		NewRetireChains(slices.Repeat([]fragment.Epoch{anyNumber}, 4096)), // as many as a cycle retires at once
	} {
		_, err := Encode(c)
		require.NoError(t, err)
	}
}

// A record that Restore finds too long would make every snapshot and checkpoint unreadable.
func TestLargestRecordsCanBeRead(t *testing.T) {
	name, address, label := longestText(NameBytesMax), longestText(AddressBytesMax), longestText(LabelBytesMax)
	ref := fragment.IndexRef{Key: longestText(RefKeyBytesMax), Size: anyNumber, Checksum: math.MaxUint32}
	node := &Node{
		Identity: name, Name: name, Boot: anyNumber, GRPC: address, HTTP: address, Raft: address, Gossip: address, Kafka: address,
		Zone: label, Version: label, Feature: anyNumber, Removed: true, Broker: math.MaxUint32, KafkaListeners: longestText(ListenersBytesMax),
	}
	chain := &Chain{
		Epoch: anyNumber, Node: name, Boot: anyNumber, Incarnation: anyNumber, Window: WindowMax, Kind: KindJournal, Log: anyNumber,
		State: ChainSealed, DurableHint: anyNumber, Sealer: name, Seal: Seal{At: anyNumber, Index: ref}, CutsDone: anyNumber,
		Compaction: Compaction{Version: anyNumber, Job: fragment.Job{Incarnation: anyNumber, Index: anyNumber}, From: anyNumber, To: anyNumber},
		Journals:   []string{name, name, name}, LossAccepted: true,
	}
	inBuckets := *chain
	inBuckets.Journals = nil
	bucket := fragment.JournalBucket{ID: longestText(64), URL: longestText(fragment.JournalBucketURLMax)}
	inBuckets.JournalBuckets = slices.Repeat([]fragment.JournalBucket{bucket}, fragment.JournalBucketsMax)
	log := &Log{
		ID: anyNumber, Name: name, Config: largestConfig(), ConfigVersion: anyNumber, Generation: anyNumber, Term64: anyNumber, Released: true,
		Attachment: anyNumber, First: anyNumber, Created: -1, Expired: -1, Creator: name, Fork: &fragment.Fork{At: anyNumber, Time: -1},
		Base: &fragment.Base{
			Log: anyNumber, Key: fragment.KeyID{1}, Directory: anyNumber, Tail: anyNumber, From: anyNumber, Start: anyNumber, To: anyNumber,
			Entries: anyNumber, Bytes: anyNumber, Appended: -1, Time: -1, Tombstones: -1,
		},
		FormerID:      anyNumber,
		InheritedFrom: anyNumber,
		recoveredEnds: slices.Repeat([]recoveredEnd{{anyNumber, anyNumber, anyNumber}}, recoveredEndsMax),
	}
	token := &Token{
		Name: name, Hash: longestText(tokenHashBytes), Allow: longestText(tokenAllowBytesMax), Created: -1, Expires: -1,
		AppendBytesPerSec: anyNumber, LogsMax: anyNumber, State: TokenRevoked,
	}
	for _, r := range []*fsmpb.Record{
		{Record: &fsmpb.Record_Node{Node: node.proto()}}, {Record: &fsmpb.Record_Chain{Chain: chain.proto()}},
		newLogRecords().ofLog(log, 0), {Record: &fsmpb.Record_Token{Token: token.proto()}},
		{Record: &fsmpb.Record_Chain{Chain: inBuckets.proto()}},
	} {
		_, err := Restore(bytes.NewReader(framed(t, r)), nil)
		require.ErrorIs(t, err, errOrder, "the record %T was not even read", r.GetRecord())
	}
}

// The attach record of a fork comes on top of a full fragment, its sum and the notes that it repeats.
// Those leave 2 MiB of an object.
func TestLargestForkFitsIntoAFragment(t *testing.T) {
	f := &fragment.Fork{At: lsnMax, Time: -1, Ancestors: slices.Repeat([]fragment.Ancestor{{Log: anyNumber, Name: longestText(NameBytesMax)}}, AncestorsMax)}
	for i := range fragment.LSN(SharedExtentsMax) {
		first := lsnMax - SharedExtentsMax + i
		f.Shared = append(f.Shared, fragment.SharedExtent{
			Log: highestMax, Epoch: highestMax, Attachment: AttachmentMax - SharedExtentsMax + fragment.Attachment(i),
			First: first, End: first + 1, Key: fragment.KeyID{1},
		})
	}
	require.True(t, f.Valid())
	d := &fragment.Directory{Attached: []fragment.Attached{{Log: 1, Attachment: 1, Name: "a", Fork: f, Key: fragment.KeyID{2}}}}
	require.Less(t, int(fragment.Encode(fragment.Head{Kind: fragment.KindFragment, N: 1}, d).Size), 512<<10)
}
