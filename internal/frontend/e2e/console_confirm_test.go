package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

const (
	retentionService = "wpd.log.v1.RetentionService/"
	topicService     = "wpd.log.v1.TopicService/"
	groupService     = "wpd.log.v1.GroupService/"
	setCursor        = "wpd.log.v1.CursorService/SetCursor"
)

// confirmWorld has the log "a" with id 1 and 10 entries.
type confirmWorld struct {
	*consoleWorld
	log *wpd.Log
}

func newConfirmWorld(t *testing.T) confirmWorld {
	w := open(t, node.Config{})
	w.fill("", "a", 10)
	log, err := w.Client().Log(t.Context(), "a")
	require.NoError(t, err)
	return confirmWorld{w, log}
}

func (w confirmWorld) setCursor(name string, to wpd.Position) {
	_, err := w.log.SetCursor(w.t.Context(), name, to)
	require.NoError(w.t, err)
}

func (w confirmWorld) hold(from wpd.LSN) {
	_, err := w.log.Hold(w.t.Context(), "audit", from)
	require.NoError(w.t, err)
}

func (w confirmWorld) trashLog(name string) {
	w.fill("", name, 1)
	require.NoError(w.t, w.Client().Delete(w.t.Context(), name))
}

func (w confirmWorld) joinGroup(topic string) {
	w.call(200, "", groupService+"ResetGroup", `{"name":"g","topics":[{"topic":"`+topic+`"}],"latest":true}`)
}

func TestConsoleRefusesChangeThatWasNotShown(t *testing.T) {
	future := time.Now().Add(time.Hour).UnixMicro()
	for name, c := range map[string]struct {
		method, request   string
		before, meanwhile func(confirmWorld)
		says              string
	}{
		"a limit that released no entries": {
			method: logService + "ConfigureLog", request: `{"logId":1,"configVersion":1,"config":{"retentionAgeMicros":1}}`,
			before:    func(w confirmWorld) { w.hold(1) },
			meanwhile: func(w confirmWorld) { require.NoError(w.t, w.log.Release(w.t.Context(), "audit")) },
			says:      "entries that go is 10",
		},
		"a trim of 10": {
			method: retentionService + "TrimLogByTime", request: fmt.Sprintf(`{"logId":1,"beforeMicros":%d,"keepInTrash":true}`, future),
			meanwhile: func(w confirmWorld) { w.add("", "a", 490) },
			says:      "entries that go is 500",
		},
		"a trim that the node would have refused": {
			method: logService + "TrimLog", request: `{"logId":1,"beforeLsn":501,"keepInTrash":true}`,
			meanwhile: func(w confirmWorld) { w.add("", "a", 490) },
			says:      "entries that go is 500",
		},
		"a trim of what all had read": {
			method: logService + "TrimLog", request: `{"logId":1,"beforeLsn":6,"keepInTrash":true}`,
			meanwhile: func(w confirmWorld) { w.setCursor("late", wpd.Earliest) },
			says:      "cursor late has not read 5",
		},
		"a deletion that could be undone": {
			method: logService + "DeleteLog", request: `{"logId":1}`,
			meanwhile: func(w confirmWorld) { require.NoError(w.t, w.Client().SetTrashWindow(w.t.Context(), 0)) },
			says:      "cannot be undone",
		},
		"a topic's deletion that could be undone for a day": {
			method: topicService + "DeleteTopic", request: `{"name":"a"}`,
			meanwhile: func(w confirmWorld) { require.NoError(w.t, w.Client().SetTrashWindow(w.t.Context(), time.Hour)) },
			says:      "undone only for 1h",
		},
		"a deletion of a topic that has grown": {
			method: topicService + "DeleteTopic", request: `{"name":"a"}`,
			meanwhile: func(w confirmWorld) { w.change(200, "", topicService+"GrowTopic", `{"name":"a","partitions":3}`) },
			says:      "number of partitions is 3",
		},
		"a reset of a cursor that has moved": {
			method: setCursor, request: `{"logId":1,"name":"c","to":{}}`,
			before:    func(w confirmWorld) { w.setCursor("c", wpd.Earliest) },
			meanwhile: func(w confirmWorld) { w.setCursor("c", wpd.Tail) },
			says:      "the cursor has been moved",
		},
		"a new hold": {
			method: retentionService + "SetHold", request: `{"logId":1,"hold":{"name":"audit","fromLsn":8}}`,
			meanwhile: func(w confirmWorld) { w.hold(2) },
			says:      "hold audit begins at LSN 2",
		},
		"a release of a hold that has moved": {
			method: retentionService + "ReleaseHold", request: `{"logId":1,"name":"audit"}`,
			before:    func(w confirmWorld) { w.hold(2) },
			meanwhile: func(w confirmWorld) { w.hold(5) },
			says:      "hold audit begins at LSN 5",
		},
		"a window that expires another item": {
			method: "wpd.log.v1.TrashService/SetTrashWindow", request: `{"windowMicros":0}`,
			before:    func(w confirmWorld) { w.trashLog("counted") },
			meanwhile: func(w confirmWorld) { w.trashLog("later") },
			says:      "the trash loses",
		},
		"a growth of a topic that has grown": {
			method: topicService + "GrowTopic", request: `{"name":"a","partitions":4}`,
			meanwhile: func(w confirmWorld) { w.change(200, "", topicService+"GrowTopic", `{"name":"a","partitions":2}`) },
			says:      "number of partitions is 2",
		},
		"a deletion of a group with another topic": {
			method: groupService + "DeleteGroup", request: `{"name":"g"}`,
			before: func(w confirmWorld) { w.joinGroup("a") },
			meanwhile: func(w confirmWorld) {
				w.fill("", "b", 1)
				w.joinGroup("b")
			},
			says: "the group reads topic b",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newConfirmWorld(t)
			if c.before != nil {
				c.before(w)
			}
			outdated := w.preview("", c.method, c.request)
			c.meanwhile(w)
			current := w.preview("", c.method, c.request)

			require.Contains(t, w.confirm(409, "", c.method, c.request, outdated).at("error", "message"), c.says)
			require.Equal(t, current, w.preview("", c.method, c.request), "nothing was changed")
			w.confirm(200, "", c.method, c.request, current)
		})
	}
}

func TestConsoleDoesNotCreateDeletedCursor(t *testing.T) {
	w := newConfirmWorld(t)
	const request = `{"logId":1,"name":"c","to":{}}`
	w.setCursor("c", wpd.Tail)
	shown := w.preview("", setCursor, request)
	require.NoError(t, w.log.DeleteCursor(t.Context(), "c"))

	w.confirm(404, "", setCursor, request, shown)
	_, err := w.log.Cursor(t.Context(), "c")
	require.ErrorIs(t, err, wpd.ErrNotFound)
}

func TestConsoleChangesLogThatIsInUse(t *testing.T) {
	w := newConfirmWorld(t)
	const reset, deletion = `{"logId":1,"name":"c","to":{}}`, `{"logId":1}`
	reader, err := w.log.CursorReader(t.Context(), "c", wpd.Earliest)
	require.NoError(t, err)
	shown := w.preview("", setCursor, reset)
	require.NoError(t, reader.CommitTo(t.Context(), 5))
	require.NoError(t, reader.Close())
	w.confirm(200, "", setCursor, reset, shown)

	shown = w.preview("", logService+"DeleteLog", deletion)
	w.add("", "a", 1)
	w.confirm(200, "", logService+"DeleteLog", deletion, shown)
}

func TestConsoleRemovesNothingWithoutPreview(t *testing.T) {
	w := newConfirmWorld(t)
	w.call(404, "", logService+"DeleteLog", `{"logId":1}`)
	w.confirm(409, "", logService+"DeleteLog", `{"logId":1}`, "{}")
	w.confirm(409, "", logService+"ConfigureLog", `{"logId":1,"configVersion":1,"config":{"retentionBytes":1000000000}}`, "{}")
	w.confirm(200, "", logService+"ConfigureLog", `{"logId":1,"configVersion":1,"config":{"contentType":"text/plain"}}`, "{}")
	w.confirm(400, "", "wpd.admin.v1.TokenService/ListTokens", "{}", "{}")
}

func TestConsoleListsRestoredLogWithItsSize(t *testing.T) {
	w := newConfirmWorld(t)
	w.fill("", "small", 1)
	require.NoError(t, w.Client().Delete(t.Context(), "a"))
	w.call(200, "", "wpd.log.v1.TrashService/RestoreTrash", `{"name":"a"}`)

	largest := object(w.call(200, "", "console/SearchLogs", `{"sort":"-size"}`).at("logs", 0, "log").(map[string]any))
	require.Equal(t, "a", largest["name"])
	require.Equal(t, "a", largest.at("fork", "source"))
	require.NotEqual(t, "0", largest.at("fork", "sharedBytes"))
}
