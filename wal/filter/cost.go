//go:build !wpd_no_filter

package filter

import (
	"regexp/syntax"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"cel.dev/cel-go/interpreter"
)

// Costs are in units of at most about 100 ns or 16 bytes of memory.
const (
	// costMax bounds the cost of an expression for one entry.
	costMax = 10_000_000

	jsonValueCost = 10   // of each decoded value
	elementCost   = 2    // of each element of an operand
	timeZoneCost  = 1000 // CEL reads the zone's file in every call
	regexSizeMax  = 1000 // instructions
)

// meter counts the cost of an expression for one entry. CEL's own cost limit does not fit: it
// charges a call only after it has run, takes deep equality and size() as constant, and slows
// every evaluation down. The meter charges for the operands of a call before it runs.
type meter struct{ used uint64 }

// charge ends the evaluation if the limit is passed. Program.Eval recovers the panic. An error
// value would not do, because || and && can discard it.
func (m *meter) charge(units uint64) {
	if m.used += units; m.used > costMax {
		panic(interpreter.EvalCancelledError{Cause: interpreter.CostLimitExceeded, Message: "cost limit exceeded"})
	}
}

// chargeSize charges for all that a value contains.
func (m *meter) chargeSize(v ref.Val, factor uint64) {
	switch v := v.(type) {
	case types.String:
		m.charge(factor * (1 + uint64(len(v))/bytesPerUnit))
	case types.Bytes:
		m.charge(factor * (1 + uint64(len(v))/bytesPerUnit))
	case traits.Iterable:
		object, isMap := v.(traits.Mapper)
		for it := v.Iterator(); it.HasNext() == types.True; {
			element := it.Next()
			m.charge(elementCost)
			m.chargeSize(element, factor)
			if isMap {
				m.chargeSize(object.Get(element), factor)
			}
		}
	}
}

// price is what each evaluation of a node of the expression costs.
type price struct {
	fixed  uint64
	factor uint64 // of its result's size
}

// pricesOf returns the prices of an expression's nodes, by id. A node without one runs in a time
// that the expression's length bounds, once for the entry or once for each step of a loop.
//
// A loop's condition pays for its step, and the elements of a list pay for the list. CEL appends to the result
// of a loop in place only if it recognizes those two nodes. Otherwise reading that result takes quadratic time.
func pricesOf(tree *ast.AST) (prices map[int64]price, err error) {
	prices = make(map[int64]price)
	var bySize func(ast.Expr)
	bySize = func(e ast.Expr) {
		switch {
		case e.Kind() == ast.ListKind:
			for _, element := range e.AsList().Elements() {
				bySize(element)
			}
		case isSized(tree, e):
			prices[e.ID()] = price{factor: 1}
		}
	}
	ast.PreOrderVisit(tree.Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		switch e.Kind() {
		case ast.ComprehensionKind:
			loop := e.AsComprehension()
			prices[loop.IterRange().ID()] = price{factor: 1}
			prices[loop.LoopCondition().ID()] = price{fixed: fixedCost(loop.LoopStep())}
		case ast.CallKind:
			switch args := operands(e.AsCall()); e.AsCall().FunctionName() {
			case operators.Conditional, operators.LogicalAnd, operators.LogicalOr:
			case operators.Index:
				bySize(args[1])
			case overloads.Matches:
				size, wrong := regexSize(tree, args[1])
				if prices[args[0].ID()] = (price{factor: size}); err == nil {
					err = wrong
				}
			default:
				for _, arg := range args {
					bySize(arg)
				}
			}
		}
	}))
	return prices, err
}

// isSized reports whether an operand may be larger than the expression is long. Others stay
// without a price, also because CEL optimizes only the nodes that it recognizes.
func isSized(tree *ast.AST, e ast.Expr) bool {
	switch tree.GetType(e.ID()).Kind() {
	case types.BoolKind, types.IntKind, types.UintKind, types.DoubleKind, types.TimestampKind, types.DurationKind, types.NullTypeKind, types.TypeKind:
		return false
	}
	if e.Kind() == ast.IdentKind {
		// The accumulator of a loop is only appended to, and expressions cannot name it.
		return !strings.HasPrefix(e.AsIdent(), "@")
	}
	return len(ast.MatchDescendants(ast.NavigateExpr(tree, e), ast.KindMatcher(ast.IdentKind))) > 0
}

// fixedCost is the cost of evaluating each node of an expression once, with its literals.
func fixedCost(root ast.Expr) (units uint64) {
	ast.PreOrderVisit(root, ast.NewExprVisitor(func(e ast.Expr) {
		units++
		switch literal := e.AsLiteral().(type) {
		case types.String:
			units += uint64(len(literal)) / bytesPerUnit
		case types.Bytes:
			units += uint64(len(literal)) / bytesPerUnit
		}
		units += uint64(len(e.AsSelect().FieldName())) / bytesPerUnit
		if call := e.AsCall(); strings.HasPrefix(call.FunctionName(), "get") && len(call.Args()) == 1 {
			units += timeZoneCost
		}
	}))
	return units
}

// regexSize returns the number of instructions of a regular expression. Matching takes at most
// that many steps for each byte.
func regexSize(tree *ast.AST, literal ast.Expr) (uint64, error) {
	at := tree.SourceInfo().GetStartLocation(literal.ID())
	pattern, _ := stringOf(literal)
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return 0, errorAt(at, "%.300v", err)
	}
	program, err := syntax.Compile(parsed.Simplify())
	if err != nil {
		return 0, errorAt(at, "%.300v", err)
	}
	if len(program.Inst) > regexSizeMax {
		return 0, errorAt(at, "the regular expression compiles to %d instructions, and the limit is %d", len(program.Inst), regexSizeMax)
	}
	return uint64(len(program.Inst)), nil
}

// meterFunction marks a node that has a price. No expression can spell it.
const meterFunction = "@meter"

// instrument wraps the nodes that have a price in calls of meterFunction, and returns the
// decorator that implements those. Node ids alone would not do: CEL gives some to two nodes.
func (m *meter) instrument(tree *ast.AST, prices map[int64]price) interpreter.InterpretableDecoratorV2 {
	factory, id, references := ast.NewExprFactory(), ast.MaxID(tree), tree.ReferenceMap()
	ast.PostOrderVisit(tree.Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		if _, ok := prices[e.ID()]; !ok {
			return
		}
		id++
		inner := factory.NewUnspecifiedExpr(id)
		inner.SetKindCase(e)
		tree.SetType(id, tree.GetType(e.ID()))
		if reference, ok := references[e.ID()]; ok {
			references[id] = reference
			delete(references, e.ID())
		}
		e.SetKindCase(factory.NewCall(e.ID(), meterFunction, inner))
	}))
	return func(node interpreter.InterpretableV2) (interpreter.InterpretableV2, error) {
		if call, ok := node.(interpreter.InterpretableCall); ok && call.Function() == meterFunction {
			return &metered{call.Args()[0], m, prices[call.ID()]}, nil
		}
		return node, nil
	}
}

type metered struct {
	interpreter.InterpretableV2
	meter *meter
	price price
}

// Exec implements interpreter.InterpretableV2.
func (n *metered) Exec(frame *interpreter.ExecutionFrame) ref.Val {
	n.meter.charge(n.price.fixed)
	v := n.InterpretableV2.Exec(frame)
	if n.price.factor > 0 {
		n.meter.chargeSize(v, n.price.factor)
	}
	return v
}

// Eval implements interpreter.Interpretable.
func (n *metered) Eval(vars interpreter.Activation) ref.Val {
	return interpreter.EvalActivation(vars, n.Exec)
}
