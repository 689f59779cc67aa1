package main

import (
	"fmt"
	"go/types"
	"strings"
)

// describer puts into words what a program can rely on in a name. The words do not depend on the package
// that declares a type: a type of the module goes by its shown name, or else by its shape.
type describer struct {
	*version
	shownAs map[*types.TypeName]string // by declaration; the first name if there are several
}

func newDescriber(v *version, names []string) describer {
	d := describer{version: v, shownAs: make(map[*types.TypeName]string)}
	for _, name := range names {
		typeName, isType := v.objects[name].(*types.TypeName)
		if !isType {
			continue
		}
		named, isNamed := types.Unalias(typeName.Type()).(*types.Named)
		if isNamed && d.inModule(named) && d.shownAs[named.Obj()] == "" {
			d.shownAs[named.Obj()] = name
		}
	}
	return d
}

func (d describer) inModule(t *types.Named) bool {
	p := t.Obj().Pkg()
	return p != nil && strings.HasPrefix(p.Path()+"/", d.module+"/")
}

func (d describer) describe(name string) string {
	switch o := d.objects[name].(type) {
	case *types.Const:
		return "const " + d.typeString(o.Type()) + " = " + o.Val().ExactString()
	case *types.Var:
		return "var " + d.typeString(o.Type())
	case *types.TypeName:
		named, isNamed := types.Unalias(o.Type()).(*types.Named)
		if isNamed && d.shownAs[named.Obj()] == name {
			return "type " + d.shape(named)
		}
		return "alias of " + d.typeString(o.Type())
	case *types.Func:
		if receiver := o.Signature().Recv(); receiver != nil {
			if _, isPointer := receiver.Type().(*types.Pointer); isPointer {
				return d.typeString(o.Type()) + " on a pointer"
			}
		}
	}
	return d.typeString(d.objects[name].Type())
}

// shape describes a defined type without its fields, which have their own names. It names the methods of an
// interface, because a further one breaks the programs that implement it.
func (d describer) shape(t *types.Named) string {
	switch u := t.Underlying().(type) {
	case *types.Struct:
		return "struct"
	case *types.Interface:
		var methods []string
		for method := range u.Methods() {
			if method.Exported() {
				methods = append(methods, method.Name())
			}
		}
		return "interface{" + strings.Join(methods, "; ") + "}"
	default:
		return d.typeString(u)
	}
}

func (d describer) typeString(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		return d.namedString(t)
	case *types.Basic:
		return types.Typ[t.Kind()].Name() // the same for byte and uint8
	case *types.Pointer:
		return "*" + d.typeString(t.Elem())
	case *types.Slice:
		return "[]" + d.typeString(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), d.typeString(t.Elem()))
	case *types.Map:
		return "map[" + d.typeString(t.Key()) + "]" + d.typeString(t.Elem())
	case *types.Chan:
		direction := map[types.ChanDir]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}
		return direction[t.Dir()] + d.typeString(t.Elem())
	case *types.Signature:
		params := d.tupleString(t.Params())
		if t.Variadic() {
			params += "..."
		}
		return "func(" + params + ") (" + d.tupleString(t.Results()) + ")"
	default:
		return t.String()
	}
}

func (d describer) namedString(t *types.Named) string {
	name := d.shownAs[t.Obj()]
	switch {
	case name != "":
	case d.inModule(t):
		name = "(defined as " + d.shape(t) + ")"
	case t.Obj().Pkg() == nil:
		name = t.Obj().Name()
	default:
		name = t.Obj().Pkg().Path() + "." + t.Obj().Name()
	}
	for arg := range t.TypeArgs().Types() {
		name += "[" + d.typeString(arg) + "]"
	}
	return name
}

// tupleString leaves out the names of parameters, which callers cannot use.
func (d describer) tupleString(tuple *types.Tuple) string {
	var all []string
	for v := range tuple.Variables() {
		all = append(all, d.typeString(v.Type()))
	}
	return strings.Join(all, ", ")
}
