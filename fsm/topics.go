package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// Partition p of topic T is the log "T~p". No other log's name has that character. The plain log
// "T" can be partition 0 instead, so every log is a topic, and can grow without a new name.
// All partitions have the same configuration, apart from their attributes.

// PartitionsMax bounds the partitions of a topic; see limits.go for what it takes to change it.
const PartitionsMax = 1024

const (
	partitionSeparator    = "~"
	topicSettingsBytesMax = 1 << 10
)

// PartitionName returns the name of a partition's log, unless that is a plain log.
func PartitionName(topic string, partition int) string {
	return topic + partitionSeparator + strconv.Itoa(partition)
}

// SplitPartition returns the topic and partition that a log's name stands for.
func SplitPartition(log string) (topic string, partition int) {
	topic, number, found := strings.Cut(log, partitionSeparator)
	if !found {
		return log, 0
	}
	if p, err := strconv.Atoi(number); err == nil && p >= 0 && p < PartitionsMax && strconv.Itoa(p) == number {
		return topic, p
	}
	return log, 0
}

// CheckLogName is CheckName for an existing log, which may be a partition.
func CheckLogName(name string) error {
	if topic, _ := SplitPartition(name); len(name) <= NameBytesMax {
		name = topic
	}
	return CheckName(name)
}

// Partitions returns the number of partitions of the log's topic.
func (l *Log) Partitions() int { return max(1, int(l.Config.Topic.Partitions)) }

// Partition returns the log of a topic's partition.
func (s *State) Partition(topic string, partition int) (*Log, bool) {
	if partition == 0 {
		if l, ok := s.LogByName(topic); ok {
			return l, !strings.Contains(topic, partitionSeparator)
		}
	}
	return s.LogByName(PartitionName(topic, partition))
}

// FindLog is LogByName for a name that a user gave. It also takes "T~0" for the plain log "T".
func (s *State) FindLog(name string) (*Log, bool) {
	if topic, partition := SplitPartition(name); topic != name {
		return s.Partition(topic, partition)
	}
	return s.LogByName(name)
}

// NewCreateTopic creates the logs of a topic, with c.Topic's partitions and settings. Result.Log
// is partition 0. Refused as NewCreateLog is.
func NewCreateTopic(name string, c LogConfig, created fragment.Micros, creator string) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_CreateTopic{CreateTopic: &fsmpb.CreateLog{
		Name: name, Config: c.proto(), CreatedMicros: int64(created), Creator: creator,
	}}}
}

// NewConfigureTopic gives a configuration to all partitions of the topic whose partition 0 is
// first, and creates those that c.Topic counts and that do not exist. version is that of partition 0,
// which Result.Log is. Refused with *NotFoundError, *StaleError, *InvalidError, *QuotaError.
func NewConfigureTopic(first fragment.LogID, version uint64, c LogConfig, now fragment.Micros, creator string) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_ConfigureTopic{ConfigureTopic: &fsmpb.ConfigureTopic{
		Log: uint64(first), Version: version, Config: c.proto(), CreatedMicros: int64(now), Creator: creator,
	}}}
}

// NewDeleteTopic deletes all partitions of the topic whose partition 0 is first. Result.Deleted is
// what they were. Refused with *NotFoundError, *api.HeldError, *InvalidError.
func NewDeleteTopic(first fragment.LogID) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_DeleteTopic{DeleteTopic: &fsmpb.DeleteLog{Log: uint64(first)}}}
}

// NewDeletePartition is NewDeleteLog for a recovery, which may leave a topic incomplete for a while.
func NewDeletePartition(id fragment.LogID) *fsmpb.Command {
	c := NewDeleteLog(id)
	c.GetDeleteLog().Partition = true
	return c
}

// CheckTopicCommand returns why Apply would refuse NewCreateTopic, NewForkTopic or NewConfigureTopic now.
func (s *State) CheckTopicCommand(c *fsmpb.Command) (err error) {
	if create := c.GetCreateTopic(); create != nil {
		_, err = s.planNewTopic(create)
	} else if fork := c.GetForkTopic(); fork != nil {
		_, err = s.planTopicFork(fork)
	} else {
		_, err = s.planTopicChange(c.GetConfigureTopic())
	}
	return err
}

// putTopic stores the partitions that a plan has returned, unless it was refused.
func (s *State) putTopic(logs []*Log, err error) (Result, error) {
	if err != nil {
		return Result{}, err
	}
	for _, l := range logs {
		s.highestLog = max(s.highestLog, l.ID)
		s.putLog(l)
	}
	return Result{Log: logs[0]}, nil
}

func (s *State) planNewTopic(c *fsmpb.CreateLog) ([]*Log, error) {
	if err := checkNewName(s, c.GetName()); err != nil {
		return nil, err
	}
	if l, ok := s.Partition(c.GetName(), 0); ok {
		return nil, &ExistsError{Name: l.Name, ID: l.ID, Created: l.Created}
	}
	config := configOf(c.GetConfig())
	config.Topic.ID = s.highestLog + 1
	return s.planPartitions(c.GetName(), config, c.GetCreatedMicros(), c.GetCreator())
}

func (s *State) configureTopic(c *fsmpb.ConfigureTopic) (Result, error) {
	before := s.partitionsOf(fragment.LogID(c.GetLog()))
	r, err := s.putTopic(s.planTopicChange(c))
	if err != nil {
		return Result{}, err
	}
	kept := before
	if s.cluster.Feature >= levelCompleteTrash {
		kept = withAddedPartitions(before, s.partitionsOf(r.Log.ID))
	}
	r.Trash = s.keepInTrash(c.GetKeep(), releaseReason(r.Log.Config, before...), kept...)
	if !growTrashedTopic(s, r.Log.ID) {
		r.Trash = cmp.Or(r.Trash, &TrashChange{})
		r.Trash.Full = true
	}
	return r, nil
}

// partitionsOf returns the existing partitions of the topic whose partition 0 is first.
func (s *State) partitionsOf(first fragment.LogID) (logs []*Log) {
	l, topic, err := s.firstPartition(uint64(first))
	if err != nil {
		return nil
	}
	for p := range l.Partitions() {
		if l, ok := s.Partition(topic, p); ok {
			logs = append(logs, l)
		}
	}
	return logs
}

func (s *State) planTopicChange(c *fsmpb.ConfigureTopic) ([]*Log, error) {
	first, topic, err := s.firstPartition(c.GetLog())
	if err != nil {
		return nil, err
	}
	config := configOf(c.GetConfig())
	config.Topic.ID, config.Key = first.ID, first.Config.Key
	switch {
	case c.GetVersion() != first.ConfigVersion:
		return nil, &StaleError{What: "config version", Of: first.of(), Have: first.ConfigVersion, Want: c.GetVersion()}
	case int(config.Topic.Partitions) < first.Partitions():
		return nil, &InvalidError{Field: "partitions", Reason: fmt.Sprintf("topic %q has %d, and cannot lose any", topic, first.Partitions())}
	}
	return s.planPartitions(topic, config, c.GetCreatedMicros(), c.GetCreator())
}

func (s *State) firstPartition(id uint64) (l *Log, topic string, err error) {
	if l, err = s.log(fragment.LogID(id)); err != nil {
		return nil, "", err
	}
	topic, partition := SplitPartition(l.Name)
	if partition != 0 || Internal(topic) {
		return nil, "", &InvalidError{Field: "topic", Reason: fmt.Sprintf("log %q is not the first partition of one", l.Name)}
	}
	return l, topic, nil
}

// planPartitions returns all partitions of a topic as they are with a configuration.
func (s *State) planPartitions(topic string, config LogConfig, created int64, creator string) ([]*Log, error) {
	n := int(config.Topic.Partitions)
	if err := checkConfig(config); err != nil {
		return nil, err
	}
	logs, added := make([]*Log, n), uint64(0)
	for p := range logs {
		if old, ok := s.Partition(topic, p); ok {
			next := *old
			next.Config, next.ConfigVersion = config, old.ConfigVersion+1
			next.Config.Attributes = old.Config.Attributes
			logs[p] = &next
			continue
		}
		added++
		logs[p] = &Log{
			ID: s.highestLog + fragment.LogID(added), Name: topic, Config: config, ConfigVersion: 1,
			First: 1, Created: fragment.Micros(created), Creator: creator, Import: s.addedImport(topic),
		}
		if n > 1 {
			logs[p].Name = PartitionName(topic, p)
		}
	}
	switch {
	case added == 0:
		return logs, nil
	case s.highestLog > highestMax-PartitionsMax:
		return nil, &InvalidError{Field: "log id", Reason: "all are given out"}
	}
	return logs, cmp.Or(CheckLogName(logs[n-1].Name), s.checkLogQuota(creator, added))
}

func (s *State) deleteTopic(c *fsmpb.DeleteLog) (Result, error) {
	if err := s.checkDeleteTopic(c); err != nil {
		return Result{}, err
	}
	logs := s.partitionsOf(fragment.LogID(c.GetLog()))
	kept := s.keepInTrash(c.GetKeep(), TrashDeleted, logs...)
	for _, l := range logs {
		s.dropLog(l)
		s.dropBases(l)
		s.dropSnapshots(l)
		recordDeletion(s, l, c)
	}
	return Result{Deleted: &logs, Trash: kept}, nil
}

// refusePartition keeps a command for one log away from a topic with several. verb is what to run instead.
func refusePartition(l *Log, verb string) error {
	if l.Partitions() == 1 {
		return nil
	}
	topic, _ := SplitPartition(l.Name)
	return &InvalidError{Field: "log", Reason: fmt.Sprintf(
		"%q is one of the %d partitions of a topic, which change only together: wpd topic %s %s", l.Name, l.Partitions(), verb, topic)}
}

// refuseTopicName keeps a new log from taking the name of a topic that has no log of that name.
func (s *State) refuseTopicName(name string) error {
	l, ok := s.Partition(name, 0)
	if !ok {
		return nil
	}
	return &InvalidError{Field: "name", Reason: fmt.Sprintf(
		"%q is a topic, whose logs are %s to %s", name, l.Name, PartitionName(name, l.Partitions()-1))}
}

func checkTopicConfig(t fragment.Topic) error {
	if t != (fragment.Topic{}) && (t.Partitions == 0 || t.Partitions > PartitionsMax) {
		return &InvalidError{Field: "partitions", Reason: fmt.Sprintf("%d is outside of [1, %d]", t.Partitions, PartitionsMax)}
	}
	return checkText("topic settings", t.Settings, topicSettingsBytesMax, ' ')
}

// checkPartition checks that a log agrees with partition 0 of its topic, which has all others.
func (s *State) checkPartition(l *Log) error {
	topic, p := SplitPartition(l.Name)
	if topic == l.Name && l.Config.Topic == (fragment.Topic{}) {
		return nil
	}
	first, ok := s.Partition(topic, 0)
	if !ok || p == 0 && first.ID != l.ID || p >= l.Partitions() || l.Config.Topic != first.Config.Topic || l.Config.Topic.ID != first.ID ||
		l.Config.Key != first.Config.Key {
		return errors.New("it does not agree with partition 0 of its topic")
	}
	for q := 1; p == 0 && q < l.Partitions(); q++ {
		if _, ok := s.Partition(topic, q); !ok {
			return fmt.Errorf("partition %d of its topic is missing", q)
		}
	}
	return nil
}

func topicProto(t fragment.Topic) *fsmpb.Topic {
	if t == (fragment.Topic{}) {
		return nil
	}
	return &fsmpb.Topic{Id: uint64(t.ID), Partitions: t.Partitions, Settings: t.Settings}
}

func topicOf(t *fsmpb.Topic) fragment.Topic {
	return fragment.Topic{ID: fragment.LogID(t.GetId()), Partitions: t.GetPartitions(), Settings: intern(t.GetSettings())}
}

// NewRegisterBroker says where a boot of a node serves Kafka clients. It is apart from
// NewRegisterBoot because a running cluster can reach the level of topics. Refused with *NotFoundError,
// *RemovedError, *StaleError, *InvalidError.
//
// listeners is as Node.KafkaListeners. With those, address may be empty.
func NewRegisterBroker(identity string, boot uint64, address, listeners string) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_RegisterBroker{RegisterBroker: &fsmpb.RegisterBroker{
		Identity: identity, Boot: boot, Address: address, Listeners: listeners,
	}}}
}

func (s *State) registerBroker(c *fsmpb.RegisterBroker) error {
	n, err := s.live(c.GetIdentity())
	if err != nil {
		return err
	}
	if c.GetBoot() != n.Boot {
		return &StaleError{What: "boot", Of: n.Identity, Have: n.Boot, Want: c.GetBoot()}
	}
	if err := checkAddress("kafka address", c.GetAddress()); err != nil {
		return err
	}
	if err := checkListeners(c.GetListeners()); err != nil {
		return err
	}
	// A node that replaces a removed one of its name takes over that one's number.
	var inherited, highest uint32
	taken := make(map[uint32]bool)
	for other := range s.Nodes() {
		highest = max(highest, other.Broker)
		taken[other.Broker] = taken[other.Broker] || !other.Removed
		if other.Name == n.Name {
			inherited = max(inherited, other.Broker)
		}
	}
	if taken[inherited] {
		inherited = 0
	}
	next := *n
	next.Kafka, next.Broker = c.GetAddress(), cmp.Or(n.Broker, inherited, highest+1)
	// A boot's listeners never change, so a late copy of its first registration must not remove them.
	next.KafkaListeners = cmp.Or(c.GetListeners(), n.KafkaListeners)
	s.nodes.ReplaceOrInsert(&next)
	return nil
}
