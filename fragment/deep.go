package fragment

import "slices"

// A producer with more than InFlightMax batches in flight has a deep pipeline. It says so in each batch beyond that
// number, and its state remembers up to InFlightDeepMax batches from then on. The list in a stored state keeps its
// limit, so the earlier batches stand in a section of their own.

const (
	optionalDeep = 0x80 // the optional feature bit of BatchMeta.DeepPipeline

	deepStateMin    = 4
	deepProducerMin = 2
)

// DeepPipeline is BatchMeta.DeepPipeline.
func (b Batch) DeepPipeline() bool { return b.b[offBatchOptional]&optionalDeep != 0 }

// BatchesMax returns how many batches the state remembers at most.
func (p *ProducerState) BatchesMax() int {
	if p.DeepPipeline {
		return InFlightDeepMax
	}
	return InFlightMax
}

// splitBatches returns the batches of the deep section, and those of the state's own list.
func (p ProducerState) splitBatches() (earlier, last []StoredBatch) {
	if !p.DeepPipeline {
		return nil, p.Batches
	}
	n := max(0, len(p.Batches)-InFlightMax)
	return p.Batches[:n], p.Batches[n:]
}

func isDeep(p ProducerState) bool { return p.DeepPipeline }

func hasDeep(s LogState) bool { return slices.ContainsFunc(s.Producers, isDeep) }

func (d *Directory) hasDeep() bool {
	return slices.ContainsFunc(d.States, hasDeep) || slices.ContainsFunc(d.indexStates(), hasDeep)
}

func (d *Directory) appendDeep(dst []byte) []byte {
	producer := func(dst []byte, p ProducerState) []byte {
		earlier, _ := p.splitBatches()
		return appendStoredBatches(dst, earlier)
	}
	state := func(dst []byte, of LogState) []byte { return appendSparse(dst, of.Producers, isDeep, producer) }
	dst = appendSparse(dst, d.States, hasDeep, state)
	return appendSparse(dst, d.indexStates(), hasDeep, state)
}

func (d *Directory) decodeDeep(c *cursor) {
	state := func(of *LogState) {
		decodeSparse(c, of.Producers, deepProducerMin, c.deepProducer)
		if !hasDeep(*of) {
			c.fail("log %d is listed without a producer", of.Log)
		}
	}
	decodeSparse(c, d.States, deepStateMin, state)
	decodeSparse(c, d.indexStates(), deepStateMin, state)
	if !d.hasDeep() {
		c.fail("an empty section")
	}
}

func (c *cursor) deepProducer(p *ProducerState) {
	p.DeepPipeline = true
	earlier := c.storedBatches(p.ID, InFlightDeepMax-InFlightMax)
	if len(earlier) == 0 {
		return
	}
	if len(p.Batches) < InFlightMax || earlier[len(earlier)-1].End() > p.Batches[0].First {
		c.fail("earlier batches of producer %d do not precede a full list", p.ID)
		return
	}
	p.Batches = slices.Concat(earlier, p.Batches)
}
