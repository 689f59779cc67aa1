// Package logfields says what a fork, the trash, a restore and a recovery do with each field of a log's state.
// The tests of fsm and of internal/maintenance/e2e compare the table with what these operations really do.
package logfields

import (
	"encoding/json"
	"fmt"
	"reflect"
)

// Operation is a column of the table.
type Operation int

// The operations that make a log from an earlier state.
const (
	Fork     Operation = iota // of one log, at its tail
	Trash                     // a deletion, and wpd trash restore under the same name
	Restore                   // wpd restore under the same name
	Recovery                  // wpd cluster recover, from a checkpoint that has the log
)

func (o Operation) String() string { return [...]string{"fork", "trash", "restore", "recovery"}[o] }

// fate is what becomes of a field that is set.
type fate string

const (
	kept    fate = "kept"    // it is the same
	adapted fate = "adapted" // it is still set, and the comment says what may differ
	own     fate = "own"     // it is not taken over, and the log may have another
	cleared fate = "cleared" // it is zero
)

// table has the fields of fsm.Log, fsm.LogConfig and fragment.LogState. docs/operations/recover.md#metadata-in-the-bucket
// and docs/use/forks.md tell users the same.
var table = map[string][4]fate{
	"Log.ID":            {own, own, own, kept},
	"Log.Name":          {own, kept, kept, kept},
	"Log.Config":        {adapted, adapted, adapted, kept}, // see LogConfig
	"Log.ConfigVersion": {adapted, adapted, adapted, kept}, // a new log counts from 1
	"Log.Generation":    {cleared, kept, adapted, adapted}, // the term stays, and the count within it does not
	"Log.Term64":        {cleared, kept, kept, kept},       // both restores raise a term to the highest that the cluster knows
	"Log.Released":      {cleared, kept, kept, cleared},    // the bucket does not tell whether an exclusive writer came since
	"Log.Attachment":    {own, own, own, adapted},          // the chains tell how the log went on
	"Log.Extents":       {own, own, own, adapted},
	"Log.packed":        {own, own, own, kept},
	"Log.First":         {kept, kept, adapted, kept}, // a restore stores the cleaned part as entries
	"Log.Created":       {own, own, own, kept},
	"Log.Holds":         {cleared, own, adapted, adapted}, // cursors bring their own, and retention may be paused by one
	"Log.Expired":       {cleared, kept, cleared, kept},
	"Log.Creator":       {own, own, own, kept},
	"Log.Fork":          {adapted, adapted, cleared, kept}, // the source becomes the first ancestor
	"Log.Import":        {adapted, kept, adapted, kept},    // it is promoted, and has another source or none
	"Log.Importer":      {cleared, kept, cleared, kept},
	"Log.Mirror":        {cleared, kept, cleared, kept},
	"Log.Base":          {kept, kept, cleared, kept}, // a restore notes the cleaned part in Import
	"Log.Snapshots":     {kept, kept, adapted, kept}, // a restore saves them again
	"Log.ValueSpans":    {kept, kept, kept, kept},
	"Log.FormerID":      {cleared, kept, cleared, kept},
	"Log.InheritedFrom": {cleared, cleared, cleared, kept},
	"Log.recoveredEnds": {kept, kept, cleared, kept}, // positions from before a recovery have the old log's id

	"LogConfig.EntryBytesMax":  {kept, kept, kept, kept},
	"LogConfig.Dedicated":      {kept, kept, kept, kept},
	"LogConfig.Zone":           {kept, kept, kept, kept},
	"LogConfig.RetentionAge":   {kept, kept, kept, kept},
	"LogConfig.RetentionBytes": {kept, kept, kept, kept},
	"LogConfig.Journal":        {kept, kept, kept, kept},          // unless the node is stateless
	"LogConfig.Attributes":     {adapted, kept, kept, kept},       // a fork has the content type, and no expiry
	"LogConfig.Topic":          {cleared, adapted, adapted, kept}, // it has the new id
	"LogConfig.Key":            {own, kept, own, kept},
	"LogConfig.Compaction":     {kept, kept, kept, kept},
	"LogConfig.ProducerExpiry": {kept, kept, kept, kept},

	"LogState.Log":         {own, own, own, kept},
	"LogState.Attachment":  {own, own, own, adapted},
	"LogState.End":         {kept, kept, kept, kept},          // Log.Fork has it until a chain does
	"LogState.Time":        {cleared, adapted, adapted, kept}, // a restore leaves markers out, and a deletion counts as a change
	"LogState.Dropped":     {cleared, kept, cleared, kept},    // a restore gives all producers new ids
	"LogState.Producers":   {cleared, adapted, adapted, kept}, // the named ones, perhaps without checksums
	"LogState.Stream":      {cleared, kept, kept, kept},
	"LogState.Kafka":       {cleared, kept, kept, kept},
	"LogState.Txns":        {cleared, own, cleared, kept},        // a restore leaves aborted records out, and forks ask the source
	"LogState.RecordTimes": {cleared, own, own, kept},            // they grow with the indexes of the entries that a log stores
	"LogState.Deleted":     {cleared, cleared, cleared, cleared}, // only a fragment has them, as a change of Producers
}

// Compare returns where two values of one of the table's types contradict it, and the fields that are zero in before.
// Nothing is known of those.
func Compare(o Operation, before, after any) (problems, unset []string) {
	old, next := reflect.ValueOf(before), reflect.ValueOf(after)
	for i := range old.NumField() {
		name := old.Type().Name() + "." + old.Type().Field(i).Name
		fates, listed := table[name]
		was, is := text(old.Field(i)), text(next.Field(i))
		switch {
		case !listed:
			problems = append(problems, name+" needs a row in internal/dev/logfields")
		case was == "":
			unset = append(unset, name)
		case !fates[o].allows(was, is):
			problems = append(problems, fmt.Sprintf("%s should be %s (%s), but was %q and is %q", name, fates[o], o, was, is))
		}
	}
	return problems, unset
}

func (f fate) allows(was, is string) bool {
	switch f {
	case kept:
		return is == was
	case adapted:
		return is != ""
	case own:
		return is != was
	}
	return is == ""
}

// text is "" for a zero or empty value.
func text(v reflect.Value) string {
	if v.IsZero() || v.Kind() == reflect.Slice && v.Len() == 0 {
		return ""
	}
	if v.CanInterface() {
		if encoded, err := json.Marshal(v.Interface()); err == nil { // unlike fmt, it follows all pointers
			return string(encoded)
		}
	}
	return fmt.Sprintf("%+v", v)
}
