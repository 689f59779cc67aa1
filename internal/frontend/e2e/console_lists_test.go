package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// fill creates a log with so many entries.
func (w *consoleWorld) fill(token, name string, entries int) {
	w.call(200, token, logService+"CreateLog", `{"name":"`+name+`"}`)
	if entries > 0 {
		w.add(token, name, entries)
	}
}

func (w *consoleWorld) add(token, name string, entries int) {
	w.call(200, token, appendEntries, `{"log":"`+name+`","entries":[{}`+strings.Repeat(",{}", entries-1)+`]}`)
}

func (w *consoleWorld) createCursor(log, name string, next wpd.LSN, hold bool) {
	l, err := w.Client().Log(w.t.Context(), log)
	require.NoError(w.t, err)
	_, err = l.SetCursor(w.t.Context(), name, wpd.From(next))
	require.NoError(w.t, err)
	_, err = l.HoldCursor(w.t.Context(), name, hold)
	require.NoError(w.t, err)
}

func TestSort(t *testing.T) {
	w := open(t, node.Config{})
	w.fill("", "b", 30)
	w.fill("", "d", 0)
	w.fill("", "a", 20)
	w.fill("", "c", 10)
	for by, want := range map[string]string{
		"": "abc", "-name": "dcb", "created": "bda", "-entries": "bac", "entries": "dca", "-size": "bac", "-appended": "cab",
	} {
		o, got := w.call(200, "", "console/SearchLogs", `{"limit":3,"sort":"`+by+`"}`), ""
		for i := range o["logs"].([]any) {
			got += o.at("logs", i, "log", "name").(string)
		}
		require.Equal(t, want, got, by)
	}
	require.Contains(t, w.call(400, "", "console/SearchLogs", `{"sort":"age"}`).at("error", "message"), "appended")
}

func TestConsumers(t *testing.T) {
	w := open(t, node.Config{Auth: withTokens(t)})
	for _, name := range []string{"shop/orders", "secret", "trimmed", "deleted"} {
		w.fill(root, name, 10)
	}
	w.createCursor("shop/orders", "billing", 9, false)
	w.createCursor("shop/orders", "audit", 2, true)
	w.createCursor("secret", "mailer", 6, false)
	w.createCursor("trimmed", "late", 8, false)
	w.createCursor("deleted", "gone", 1, false)
	w.change(200, root, logService+"TrimLog", `{"logId":3,"beforeLsn":9}`)
	w.change(200, root, logService+"DeleteLog", `{"logId":4}`)
	list := func(token, request string) (rows []string) {
		o := w.call(200, token, "console/Consumers", request)
		for i := range o["consumers"].([]any) {
			c := object(o.at("consumers", i).(map[string]any))
			require.Equal(t, true, c["lagKnown"])
			rows = append(rows, fmt.Sprint(c["log"], " ", c.at("cursor", "name"), " ", c.at("cursor", "lag"), " ", c["canReset"]))
		}
		return rows
	}
	require.Equal(t, []string{"trimmed late 3 true", "shop/orders audit 9 true", "secret mailer 5 true", "shop/orders billing 2 true"}, list(root, "{}"))
	require.Equal(t, []string{"secret mailer 5 true"}, list(root, `{"offset":2,"limit":1}`))
	require.Equal(t, []string{"secret mailer 5 true"}, list(root, `{"query":"MAIL"}`))
	reader := w.token("reader", wpd.TokenConfig{}, "read,cursor:shop/*", "append:secret")
	viewer := w.token("viewer", wpd.TokenConfig{}, "read,trim:shop/*")
	require.Equal(t, []string{"shop/orders audit 9 false", "shop/orders billing 2 false"}, list(viewer, "{}"))
	require.Equal(t, []string{"shop/orders audit 9 false", "shop/orders billing 2 true"}, list(reader, "{}"))
	require.EqualValues(t, 0, w.call(200, reader, "console/Consumers", `{"query":"secret"}`)["total"])
	w.call(401, "", "console/Consumers", "{}")
}

func TestGroups(t *testing.T) {
	w := open(t, node.Config{Auth: withTokens(t), Listen: "127.0.0.1:0"})
	w.fill(root, "orders", 10)
	w.fill(root, "secret", 10)
	admin, err := client.DialAdmin(t.Context(), client.Config{Addrs: []string{w.Addr().String()}, Token: root})
	require.NoError(t, err)
	defer func() { require.NoError(t, admin.Close()) }()
	for name, offset := range map[string]int64{"shop-a": 7, "other": 2} {
		_, err := admin.Groups().ResetGroup(t.Context(), &logv1.ResetGroupRequest{
			Name: name, To: &logv1.ResetGroupRequest_Offset{Offset: offset}, Topics: []*logv1.TopicPartitions{{Topic: "orders"}, {Topic: "secret"}},
		})
		require.NoError(t, err)
	}
	list := func(token, request string) (rows []string) {
		for _, g := range w.call(200, token, "console/Groups", request)["groups"].([]any) {
			g := g.(map[string]any)
			rows = append(rows, fmt.Sprint(g["name"], " ", g["topics"], " ", g["lag"]))
		}
		return rows
	}
	require.Equal(t, []string{"other [orders secret] 16", "shop-a [orders secret] 6"}, list(root, "{}"))
	require.Equal(t, []string{"shop-a [orders secret] 6"}, list(root, `{"query":"SECRET","offset":1}`))
	shop := w.token("shop", wpd.TokenConfig{}, "group:shop-*", "read:orders")
	require.Equal(t, []string{"shop-a [orders] 3"}, list(shop, "{}"))
	require.EqualValues(t, 1, w.call(200, shop, "console/Groups", "{}").at("groups", 0, "hiddenTopics"))
	require.EqualValues(t, 0, w.call(200, root, "console/Groups", `{"topic":"secret"}`).at("groups", 0, "hiddenTopics"))
	require.Empty(t, list(shop, `{"query":"secret"}`))
	w.call(401, "", "console/Groups", "{}")
	require.Equal(t, []string{"other [secret] 8", "shop-a [secret] 3"}, list(root, `{"topic":"secret"}`))
	require.Empty(t, list(shop, `{"topic":"secret"}`))

	const service = "wpd.log.v1.GroupService/"
	require.Len(t, w.call(200, shop, service+"GetGroup", `{"name":"shop-a","history":true}`).at("group", "topics"), 1)
	w.call(403, shop, service+"GetGroup", `{"name":"other"}`)
	preview := w.text(w.post(200, root, service+"ResetGroup", `{"name":"shop-a","latest":true,"dryRun":true}`))
	w.call(403, shop, service+"ResetGroup", `{"name":"shop-a","previewed":`+preview+`}`)
	w.call(200, root, service+"ResetGroup", `{"name":"shop-a","previewed":`+preview+`}`)
	require.Equal(t, "0", w.call(200, shop, service+"GetGroup", `{"name":"shop-a"}`).at("group", "topics", 0, "lag"))
}

func TestSingleNodeCountsAgreeWithLists(t *testing.T) {
	w := open(t, node.Config{})
	w.fill("", "orders", 1)
	w.change(200, "", "wpd.log.v1.TopicService/CreateTopic", `{"name":"clicks","partitions":4}`)
	w.call(200, "", "wpd.log.v1.GroupService/ResetGroup", `{"name":"g","topics":[{"topic":"clicks"}],"latest":true}`)
	o := w.call(200, "", "console/Overview", "{}")
	require.Equal(t, "5", o.at("cluster", "logs"))
	require.EqualValues(t, 2, o.at("logCounts", "listed"))
	require.EqualValues(t, 2, w.call(200, "", "console/SearchLogs", "{}")["total"])
	name := o.at("nodes", 0, "node", "nodeId").(string)
	require.Equal(t, w.call(200, "", "console/SearchLogs", `{"writer":"`+name+`"}`)["total"], o.at("logCounts", "byWriter", name))
	require.Equal(t, true, o.at("nodes", 0, "node", "leaseHeld"))
	require.NotEqual(t, "0", o.at("nodes", 0, "node", "logs"))
}
