package sim

import (
	"fmt"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
)

// storeLink is a node's link to the store, and its shape without a fault.
type storeLink struct {
	*cloudmodel.Link
	well cloudmodel.LinkShape
}

// addLink gives node i a link without limits. It is for testcluster.WithNodeStore.
func (w *world) addLink(i int, raw blobstore.Raw, _ *blobstore.Options) blobstore.Raw {
	link := &storeLink{Link: cloudmodel.NewLink(raw, cloudmodel.LinkShape{}, w.seed+uint64(i))}
	w.storeLinks.Store(i, link)
	return link.Link
}

func (w *world) linkOf(i int) *storeLink {
	link, _ := w.storeLinks.Load(i)
	return link.(*storeLink)
}

// linkFault draws a fault of one node's link to the store.
func (d dice) linkFault() fault {
	i := d.IntN(d.nodes)
	const packetBytes = 1400 // few of a storm's uploads are much larger
	return oneOf(d.Rand, wrongMTU(i, packetBytes), crawlingLink(i), hangingRequests(i), forgottenConnections(i))
}

// wrongMTU makes the uploads of node i hang if they have more than so many bytes.
func wrongMTU(i int, bytes int64) fault {
	return reshape("wrong-mtu", i, func(s *cloudmodel.LinkShape) { s.UploadBytesMax = bytes }, hungRequests)
}

// hangingRequests makes 30 % of the requests of node i hang.
func hangingRequests(i int) fault {
	return reshape("hanging-requests", i, func(s *cloudmodel.LinkShape) { s.Hung = 0.3 }, hungRequests)
}

// crawlingLink leaves node i 100 kB/s.
func crawlingLink(i int) fault {
	crawl := func(s *cloudmodel.LinkShape) { *s = cloudmodel.LinkShape{Up: 100e3, Down: 100e3, Queue: time.Second} }
	return reshape("crawling-link", i, crawl, func(c cloudmodel.LinkCounts) int { return int(c.Up + c.Down) })
}

func hungRequests(c cloudmodel.LinkCounts) int { return c.Hung }

// reshape changes the link of node i. hits picks the count that shows the effect.
func reshape(kind string, i int, change func(*cloudmodel.LinkShape), hits func(cloudmodel.LinkCounts) int) fault {
	var before int
	return fault{
		kind: kind, what: name(i), parts: []string{"link of " + name(i)},
		begin: func(w *world) {
			link := w.linkOf(i)
			before = hits(link.Counts())
			shape := link.well
			change(&shape)
			link.SetShape(shape)
		},
		end: func(w *world) int {
			link := w.linkOf(i)
			link.SetShape(link.well)
			return hits(link.Counts()) - before
		},
	}
}

// forgottenConnections has a gateway forget 40 idle connections of each of some nodes.
func forgottenConnections(nodes ...int) fault {
	f := fault{kind: "forgotten-connections"}
	for _, i := range nodes {
		f.parts = append(f.parts, "link of "+name(i))
	}
	f.what = fmt.Sprint(f.parts)
	// forget returns how many requests have taken a forgotten connection so far.
	forget := func(w *world, connections int) (hits int) {
		for _, i := range nodes {
			hits += w.linkOf(i).Counts().Forgotten
			w.linkOf(i).ForgetConnections(connections)
		}
		return hits
	}
	var before int
	f.begin = func(w *world) { before = forget(w, 40) }
	f.end = func(w *world) int { return forget(w, 0) - before }
	return f
}
