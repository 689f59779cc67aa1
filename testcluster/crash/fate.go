package crash

import "math/rand/v2"

// Fate decides what of an operation that was not synced has reached the disk: all
// of it, a part, or nothing.
type Fate func(Op) []Op

// Nothing is left of what was not synced.
func Nothing(Op) []Op { return nil }

// Everything has reached the disk, synced or not.
func Everything(op Op) []Op { return []Op{op} }

// sector is what a disk writes as a whole.
const sector = 512

// Some lets through what chance wants: mostly little, mostly much, or half of it;
// and of some writes a part.
func Some(rnd *rand.Rand) Fate {
	odds := []float64{0.1, 0.5, 0.9}[rnd.IntN(3)]
	return func(op Op) []Op {
		switch {
		case op.Kind == Write && len(op.Data) > 1 && rnd.IntN(4) == 0:
			return []Op{torn(op, rnd)}
		case rnd.Float64() < odds:
			return []Op{op}
		}
		return nil
	}
}

// torn is the beginning of a write, or its end.
func torn(op Op, rnd *rand.Rand) Op {
	torn := rnd.IntN(len(op.Data))
	if len(op.Data) > sector {
		torn -= torn % sector
	}
	if rnd.IntN(2) == 0 {
		op.Data = op.Data[:torn]
		return op
	}
	op.Offset += int64(torn)
	op.Data = op.Data[torn:]
	return op
}
