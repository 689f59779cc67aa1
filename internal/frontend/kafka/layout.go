package kafka

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// kmsg allocates an array before it reads the elements, and believes any count up to the number
// of bytes left. A false count would so cost a hundred times the request's size. Therefore each
// request is walked first, without allocating, to count the elements that it really has.

const (
	// elementsMax bounds the array elements and tagged fields of one request.
	elementsMax = 100_000
	// elementBytes is about the memory that a decoded element takes.
	elementBytes = 128
)

// layouts has the fields of each request, in the served versions. A number is a field of that many
// bytes, s a string, b bytes, and [ ] an array of structures. A field that begins with * is an
// array of that type. @3 limits a field to versions from 3 on, and @1-4 to that range.
// ? in place of [ begins one structure that may be null.
var layouts = map[kmsg.Key]string{
	kmsg.Fetch:                   "4@0-14 13 8@7 [ s@0-12 16@13 [ 4 4@9 8 4@12 8@5 4 ] ] [@7 s@0-12 16@13 *4 ] s@11",
	kmsg.ListOffsets:             "4 1@2 [ s [ 4 4@4 8 4@0-0 ] ] 4@10",
	kmsg.Metadata:                "[ 16@10 s ] 1@4 1@8-10 1@8",
	kmsg.OffsetCommit:            "s 4@1 s@1 s@7 8@2-4 [ s [ 12 8@1-1 4@6 s ] ]",
	kmsg.OffsetFetch:             "s@0-7 [@0-7 s *4 ] [@8 s s@9 4@9 [ s *4 ] ] 1@7",
	kmsg.FindCoordinator:         "s@0-3 1@1 *s@4",
	kmsg.JoinGroup:               "s 4 4@1 s s@5 s [ s b ] s@8",
	kmsg.Heartbeat:               "s 4 s s@3",
	kmsg.LeaveGroup:              "s s@0-2 [@3 s s s@5 ]",
	kmsg.SyncGroup:               "s 4 s s@3 s@5 s@5 [ s b ]",
	kmsg.DescribeGroups:          "*s 1@3",
	kmsg.ListGroups:              "*s@4 *s@5",
	kmsg.SASLHandshake:           "s",
	kmsg.ApiVersions:             "s@3 s@3",
	kmsg.CreateTopics:            "[ s 6 [ 4 *4 ] [ s s ] ] 4 1@1",
	kmsg.DeleteTopics:            "*s@0-5 [@6 s 16 ] 4",
	kmsg.DeleteRecords:           "[ s [ 12 ] ] 4",
	kmsg.InitProducerID:          "s 4 10@3",
	kmsg.DescribeConfigs:         "[ 1 s *s ] 1@1 1@3",
	kmsg.AlterConfigs:            "[ 1 s [ s s ] ] 1",
	kmsg.SASLAuthenticate:        "b",
	kmsg.CreatePartitions:        "[ s 4 [ *4 ] ] 5",
	kmsg.DeleteGroups:            "*s",
	kmsg.IncrementalAlterConfigs: "[ 1 s [ s 1 s ] ] 1",
	kmsg.OffsetDelete:            "s [ s [ 4 ] ]",
	kmsg.DescribeCluster:         "1 1@1 1@2",
	kmsg.ConsumerGroupHeartbeat:  "s s 4 s s 4 *s s@1 s [ 16 *4 ]",
	kmsg.ConsumerGroupDescribe:   "*s 1",

	kmsg.OffsetForLeaderEpoch:      "4@3 [ s [ 4 4@2 4 ] ]",
	kmsg.DescribeTopicPartitions:   "[ s ] 4 ? s 4 ]",
	kmsg.DescribeProducers:         "[ s *4 ]",
	kmsg.ListConfigResources:       "*1@1",
	kmsg.DescribeLogDirs:           "[ s *4 ]",
	kmsg.AlterReplicaLogDirs:       "[ s [ s *4 ] ]",
	kmsg.ElectLeaders:              "1@1 [ s *4 ] 4",
	kmsg.AlterPartitionAssignments: "4 1@1 [ s [ 4 *4 ] ]",

	kmsg.ListPartitionReassignments:   "4 [ s *4 ]",
	kmsg.DescribeACLs:                 "1 s 1@1 s s 2",
	kmsg.CreateACLs:                   "[ 1 s 1@1 s s 2 ]",
	kmsg.DeleteACLs:                   "[ 1 s 1@1 s s 2 ]",
	kmsg.DescribeClientQuotas:         "[ s 1 s ] 1",
	kmsg.AlterClientQuotas:            "[ [ s s ] [ s 9 ] ] 1",
	kmsg.DescribeUserSCRAMCredentials: "[ s ]",
	kmsg.AlterUserSCRAMCredentials:    "[ s 1 ] [ s 5 b b ]",
	kmsg.CreateDelegationToken:        "s@3 s@3 [ s s ] 8",
	kmsg.RenewDelegationToken:         "b 8",
	kmsg.ExpireDelegationToken:        "b 8",
	kmsg.DescribeDelegationToken:      "[ s s ]",
	kmsg.AddPartitionsToTxn:           "s@0-3 10@0-3 [@0-3 s *4 ] [@4 s 11 [ s *4 ] ]",
	kmsg.AddOffsetsToTxn:              "s 10 s",
	kmsg.EndTxn:                       "s 11",
	kmsg.TxnOffsetCommit:              "s s 10 4@3 s@3 s@3 [ s [ 12 4@2 s ] ]",
	kmsg.WriteTxnMarkers:              "[ 11 [ s *4 ] 4 ]",
	kmsg.DescribeTransactions:         "*s",
	kmsg.ListTransactions:             "*s *8 8@1 s@2",
}

type field struct {
	kind     byte // 's', 'b', '[', '?', '*', or 0 for a fixed size
	size     int
	from, to int16
	inner    []field
}

// layoutOf panics if the API has no layout, so every test that starts a server fails.
func layoutOf(key kmsg.Key) []field {
	text, ok := layouts[key]
	if !ok {
		panic(fmt.Sprintf("the Kafka API %s has no row in layouts", key.Name()))
	}
	fields, _ := parseLayout(strings.Fields(text))
	return fields
}

func parseLayout(words []string) (fields []field, rest []string) {
	number := func(s string) int {
		n, err := strconv.Atoi(s)
		if err != nil {
			panic(err)
		}
		return n
	}
	for len(words) > 0 {
		word, versions, limited := strings.Cut(words[0], "@")
		words = words[1:]
		f := field{kind: word[0], to: math.MaxInt16}
		if limited {
			from, to, ends := strings.Cut(versions, "-")
			if f.from = int16(number(from)); ends {
				f.to = int16(number(to))
			}
		}
		switch f.kind {
		case ']':
			return fields, words
		case '[', '?':
			f.inner, words = parseLayout(words)
		case '*':
			f.inner, _ = parseLayout([]string{word[1:]})
		case 's', 'b':
		default:
			f.kind, f.size = 0, number(word)
		}
		fields = append(fields, f)
	}
	return fields, nil
}

// stringBytesMax is the protocol's limit for a string, in every version.
const stringBytesMax = math.MaxInt16

var (
	errLongString      = fmt.Errorf("a string has more than %d bytes", stringBytesMax)
	errTruncated       = errors.New("a length or a count exceeds the request")
	errTooManyElements = fmt.Errorf("the request has more than %d topics, partitions or other elements", elementsMax)
)

// walker reads over a request. After an error it has no bytes left.
type walker struct {
	rest     []byte
	version  int16
	flexible bool
	elements int
	err      error
}

func (w *walker) fail(err error) {
	if w.rest = nil; w.err == nil {
		w.err = err
	}
}

func (w *walker) skip(n int) []byte {
	if n > len(w.rest) {
		w.fail(errTruncated)
		return nil
	}
	b := w.rest[:n]
	w.rest = w.rest[n:]
	return b
}

func (w *walker) uvarint() int {
	v, n := binary.Uvarint(w.rest)
	if n <= 0 || n > binary.MaxVarintLen32 || v > math.MaxInt32 {
		w.fail(errTruncated)
		return 0
	}
	w.rest = w.rest[n:]
	return int(v)
}

// length reads a length or a count, which has width bytes in older versions. Null is 0.
func (w *walker) length(width int) int {
	if w.flexible {
		return max(w.uvarint()-1, 0)
	}
	switch b := w.skip(width); len(b) {
	case 2:
		return max(int(int16(binary.BigEndian.Uint16(b))), 0)
	case 4:
		return max(int(int32(binary.BigEndian.Uint32(b))), 0)
	}
	return 0
}

// string refuses what only the flexible encoding can express. Responses repeat a request's strings,
// and could not be encoded with it.
func (w *walker) string() {
	if len(w.skip(w.length(2))) > stringBytesMax {
		w.fail(errLongString)
	}
}

func (w *walker) count(n int) int {
	if n > len(w.rest) {
		w.fail(errTruncated)
	} else if w.elements += n; w.elements > elementsMax {
		w.fail(errTooManyElements)
	}
	return n
}

func (w *walker) tags() {
	if !w.flexible {
		return
	}
	for n := w.count(w.uvarint()); n > 0 && w.err == nil; n-- {
		w.uvarint()
		w.skip(w.uvarint())
	}
}

func (w *walker) walk(fields []field) {
	for i := range fields {
		f := &fields[i]
		if w.version < f.from || w.version > f.to {
			continue
		}
		switch f.kind {
		case 0:
			w.skip(f.size)
		case 's':
			w.string()
		case 'b':
			w.skip(w.length(4))
		case '?':
			if b := w.skip(1); len(b) == 1 && int8(b[0]) != -1 {
				w.walk(f.inner)
				w.tags()
			}
		default:
			for n := w.count(w.length(4)); n > 0 && w.err == nil; n-- {
				if w.walk(f.inner); f.kind == '[' {
					w.tags()
				}
			}
		}
	}
}

// inspect takes what follows a request's correlation id. It returns the client's id, the body,
// and the number of elements that decoding the body allocates.
func inspect(b []byte, layout []field, req kmsg.Request) (clientID, body []byte, elements int, err error) {
	w := walker{rest: b, version: req.GetVersion()}
	clientID = w.skip(w.length(2))
	w.flexible = req.IsFlexible()
	w.tags()
	body = w.rest
	w.walk(layout)
	w.tags()
	return clientID, body, w.elements, w.err
}
