package groups

import (
	"errors"
	"fmt"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// The limits. docs/reference/limits.md states them.
const (
	nameBytesMax     = 255 // of a group, an instance id, a protocol and its type
	membersMax       = 1000
	protocolsMax     = 32
	metadataBytesMax = 4096 // of an offset
	patternBytesMax  = 4096
	groupBytesMax    = 2 << 20 // of its offsets, and of its members

	// A shard takes no more groups or offsets beyond offsetsBytesMax. The rest is for members, so
	// that its groups can still rebalance. shardBytesMax keeps a snapshot within one entry.
	offsetsBytesMax = 4 << 20
	shardBytesMax   = 7 << 20

	// The three limits above apply for each logsPerStep logs that the cluster
	// has begun, up to stepsMax times. So one group can read all partitions of a large cluster, and
	// clients cannot fill the memory of a small one.
	logsPerStep = 8192
	stepsMax    = 8

	// What each counts besides its strings: about its memory, and more than its stored form.
	groupBytes     = 512
	memberBytes    = 256
	protocolBytes  = 48
	offsetBytes    = 64
	consumerBytes  = 192
	topicBytes     = 16
	partitionBytes = 10

	sessionMin = time.Second
	sessionMax = 30 * time.Minute

	// unusedRetention bounds the retention of a group without offsets.
	unusedRetention = 10 * time.Minute
)

// capacity is the limits on bytes at one moment. What is stored stays if they fall.
type capacity struct {
	group int
	shard usage
}

func (s *Service) capacity() capacity {
	var logs int
	s.cfg.Meta.View(func(m *fsm.State) { logs = m.LogCount() })
	steps := min(1+(logs-1)/logsPerStep, stepsMax)
	return capacity{group: steps * groupBytesMax, shard: usage{offsetsBytesMax, shardBytesMax - offsetsBytesMax}.times(steps)}
}

func (c capacity) checkOffsets(bytes int) error {
	return within("bytes of a group's offsets", bytes, c.group)
}

func (c capacity) checkMembers(bytes int) error {
	return within("bytes of a group's members, with their subscriptions and assignments", bytes, c.group)
}

// Errors that Kafka has codes for. A call may also fail with api.ErrMoved (this node is not the
// coordinator), api.ErrUnavailable, api.ErrUncertain, api.ErrClosed, and an *api.LimitError.
var (
	ErrName             = fmt.Errorf("%w group name", api.ErrInvalid)
	ErrSession          = fmt.Errorf("%w session timeout", api.ErrInvalid)
	ErrProtocol         = errors.New("the member's protocols do not fit the group")
	ErrMemberIDRequired = errors.New("the member must join again with the id that it was given")
	ErrUnknownMember    = errors.New("the group has no such member")
	ErrFencedInstance   = errors.New("another member has joined with this group.instance.id")
	ErrGeneration       = errors.New("the member's generation is not the group's")
	ErrRebalancing      = errors.New("the group is rebalancing")
	ErrActive           = fmt.Errorf("%w: the group has members", api.ErrForbidden)
	ErrStalled          = errors.New("the commit is not durable in time, and may still be stored")

	ErrClassicOnly   = errors.New("set group.protocol=classic")
	ErrHeartbeat     = fmt.Errorf("%w heartbeat", api.ErrInvalid)
	ErrPattern       = fmt.Errorf("%w pattern", api.ErrInvalid)
	ErrAssignor      = errors.New("is not supported")
	ErrInstanceInUse = errors.New("the group.instance.id is in use")
	ErrFencedEpoch   = errors.New("the member must give up its partitions and join again, because of its epoch")
	ErrStaleEpoch    = errors.New("the member's epoch is not its current one")
)

// CheckName returns ErrName unless a group can have the name. Kafka allows any name, and some
// frameworks use spaces and colons. The empty name can have offsets, but no members.
func CheckName(name string) error {
	valid := len(name) <= nameBytesMax && utf8.ValidString(name)
	for _, r := range name {
		valid = valid && !unicode.IsControl(r)
	}
	if !valid {
		return fmt.Errorf("%w %.300q: want at most %d bytes of UTF-8 without control characters", ErrName, name, nameBytesMax)
	}
	return nil
}

// checkJoinable is CheckName for the calls of members.
func checkJoinable(name string) error {
	if name == "" {
		return fmt.Errorf("%w: a member needs a group.id", ErrName)
	}
	return CheckName(name)
}

// CheckMetadata returns an *api.LimitError if an offset cannot have the metadata.
func CheckMetadata(metadata string) error {
	return within("bytes of an offset's metadata", len(metadata), metadataBytesMax)
}

func within(what string, value, limit int) error {
	if value > limit {
		return &api.LimitError{What: what, Limit: uint64(limit), Value: uint64(value)}
	}
	return nil
}

func notFound(name string) error { return fmt.Errorf("group %q: %w", name, api.ErrNotFound) }
