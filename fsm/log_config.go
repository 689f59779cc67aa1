package fsm

import (
	"fmt"
	"unique"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// LogConfig is what a log's owner may configure.
type LogConfig struct {
	EntryBytesMax uint32 // largest payload, 1 to EntryBytesMaxLimit
	Dedicated     bool   // written to a chain of its own
	Zone          string // where it is best written, a hint; may be empty
	// RetentionAge and RetentionBytes say when the oldest entries are trimmed: once they
	// are older, or the log is larger. 0 means no limit. Both need feature level 2.
	RetentionAge   fragment.Micros
	RetentionBytes uint64
	Journal        bool // written to a KindJournal chain where there can be one; needs feature level 3
	// Attributes are what a log was created with over HTTP, such as its content type: at most
	// 1 KiB of printable ASCII. ConfigureLog keeps them unless it says otherwise. They need feature level 3.
	Attributes string
	// Topic is changed only by the commands for topics. It needs feature level 4.
	Topic fragment.Topic
	// Key names the key of an encrypted log, which all partitions of a topic share. It never changes,
	// and needs feature level 4.
	Key fragment.KeyID
	// Compaction needs feature level 5, unless it is zero.
	Compaction fragment.Compaction
	// ProducerExpiry is how long the log's writer keeps an idle named producer. 0 means for ever. It needs feature level 6.
	ProducerExpiry fragment.Micros
}

func (c LogConfig) proto() *fsmpb.LogConfig {
	p := new(fsmpb.LogConfig)
	c.fill(p)
	return p
}

func (c LogConfig) fill(p *fsmpb.LogConfig) {
	*p = fsmpb.LogConfig{
		EntryBytesMax: c.EntryBytesMax, Dedicated: c.Dedicated, Zone: c.Zone,
		RetentionAgeMicros: int64(c.RetentionAge), RetentionBytes: c.RetentionBytes, Journal: c.Journal,
		Attributes: c.Attributes, Topic: topicProto(c.Topic), KeyId: keyProto(c.Key), Compaction: compactionProto(c.Compaction),
		ProducerExpiryMicros: int64(c.ProducerExpiry),
	}
}

func configOf(c *fsmpb.LogConfig) LogConfig {
	return LogConfig{
		EntryBytesMax: c.GetEntryBytesMax(), Dedicated: c.GetDedicated(), Zone: intern(c.GetZone()),
		RetentionAge: fragment.Micros(c.GetRetentionAgeMicros()), RetentionBytes: c.GetRetentionBytes(), Journal: c.GetJournal(),
		Attributes: intern(c.GetAttributes()), Topic: topicOf(c.GetTopic()), Key: keyOf(c.GetKeyId()), Compaction: compactionOf(c.GetCompaction()),
		ProducerExpiry: fragment.Micros(c.GetProducerExpiryMicros()),
	}
}

// intern returns a copy of s that other logs share. Package unique forgets the copy at a garbage collection, so equal
// strings are held a few times, and distinct ones cost nothing more.
func intern(s string) string {
	if s == "" {
		return ""
	}
	return unique.Make(s).Value()
}

const attributesBytesMax = 1 << 10

func checkConfig(c LogConfig) error {
	if c.EntryBytesMax == 0 || c.EntryBytesMax > EntryBytesMaxLimit {
		return &InvalidError{
			Field:  "entry_bytes_max",
			Reason: fmt.Sprintf("%d is outside of [1, %d]", c.EntryBytesMax, EntryBytesMaxLimit),
		}
	}
	if c.RetentionAge < 0 {
		return &InvalidError{Field: "retention_age", Reason: "is negative"}
	}
	if c.ProducerExpiry < 0 {
		return &InvalidError{Field: "producer_expiry", Reason: "is negative"}
	}
	if !c.Compaction.Valid() {
		return &InvalidError{Field: "compaction", Reason: fmt.Sprintf("%+v is out of range", c.Compaction)}
	}
	if err := checkText("attributes", c.Attributes, attributesBytesMax, ' '); err != nil {
		return err
	}
	if err := checkTopicConfig(c.Topic); err != nil {
		return err
	}
	return checkLabel("zone", c.Zone)
}

// LevelChangedTTL is the feature level from which the time to live in a log's attributes can change. A node of 0.8.0
// would count a new one from the log's last append, and so might delete the log at once.
const LevelChangedTTL uint64 = 9
