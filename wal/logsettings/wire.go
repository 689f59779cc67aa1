package logsettings

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/wpd-io/wpd/wal/api"
)

// Each message here is a wpd.log.v1.LogConfig. Its Go package links gRPC, which package wal must not.

// ToMessage sets every field of a message, also the optional ones.
func ToMessage(c api.LogConfig, message proto.Message) {
	for _, s := range All {
		m, name := message.ProtoReflect(), s.Wire
		if outer, inner, nested := strings.Cut(name, "."); nested {
			m, name = m.Mutable(fieldOf(m, outer)).Message(), inner
		}
		m.Set(fieldOf(m, name), toWire(s.Field(&c)))
	}
}

// FromMessage reads a message. What it lacks is zero, and it may be a nil pointer.
func FromMessage(message proto.Message) (c api.LogConfig) {
	for _, s := range All {
		m, name := message.ProtoReflect(), s.Wire
		if outer, inner, nested := strings.Cut(name, "."); nested {
			m, name = m.Get(fieldOf(m, outer)).Message(), inner
		}
		fromWire(m.Get(fieldOf(m, name)), s.Field(&c))
	}
	return c
}

// Absent returns the optional settings that a request lacks. A client that does not know them must not reset them.
func Absent(message proto.Message) (absent List) {
	m := message.ProtoReflect()
	for _, s := range All {
		outer, _, _ := strings.Cut(s.Wire, ".")
		if field := fieldOf(m, outer); field.HasPresence() && !m.Has(field) {
			absent = append(absent, s)
		}
	}
	return absent
}

// Inherited returns the absent settings that a fork takes from its source, and that a topic keeps.
func Inherited(message proto.Message) List {
	return slices.DeleteFunc(Absent(message), func(s Setting) bool { return s.NotInherited })
}

func fieldOf(m protoreflect.Message, name string) protoreflect.FieldDescriptor {
	return m.Descriptor().Fields().ByName(protoreflect.Name(name))
}

func toWire(field any) protoreflect.Value {
	switch p := field.(type) {
	case *bool:
		return protoreflect.ValueOfBool(*p)
	case *string:
		return protoreflect.ValueOfString(*p)
	case *uint32:
		return protoreflect.ValueOfUint32(*p)
	case *uint64:
		return protoreflect.ValueOfUint64(*p)
	case *float64:
		return protoreflect.ValueOfFloat64(*p)
	case *api.Durability:
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(*p))
	case *time.Duration: // a fraction of a microsecond keeps its sign, because 0 means "no limit" or the default
		return protoreflect.ValueOfInt64(cmp.Or(p.Microseconds(), int64(cmp.Compare(*p, 0))))
	}
	panic(fmt.Sprintf("a setting of type %T has no form in a message", field))
}

func fromWire(v protoreflect.Value, field any) {
	switch p := field.(type) {
	case *bool:
		*p = v.Bool()
	case *string:
		*p = v.String()
	case *uint32:
		*p = uint32(v.Uint())
	case *uint64:
		*p = v.Uint()
	case *float64:
		*p = v.Float()
	case *api.Durability:
		*p = api.Durability(min(uint32(v.Enum()), math.MaxUint8)) // an unknown one stays unknown
	case *time.Duration:
		const most = math.MaxInt64 / int64(time.Microsecond)
		*p = time.Duration(min(max(v.Int(), -most), most)) * time.Microsecond
	default:
		panic(fmt.Sprintf("a setting of type %T has no form in a message", field))
	}
}
