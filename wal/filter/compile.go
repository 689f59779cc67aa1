//go:build !wpd_no_filter

package filter

import (
	"fmt"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
)

// The limits of an expression, which docs/reference/limits.md states.
const (
	expressionBytesMax = 4 << 10
	nestingMax         = 32
)

func errorAt(at common.Location, format string, args ...any) *Error {
	// A reason may quote the expression, and must stay one line of a log or a response.
	reason := strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, fmt.Sprintf(format, args...))
	return &Error{Line: max(at.Line(), 1), Column: max(at.Column(), 0) + 1, Reason: reason}
}

var environment = sync.OnceValues(func() (*cel.Env, error) {
	return cel.NewEnv(
		cel.Variable("lsn", cel.IntType),
		cel.Variable("time", cel.TimestampType),
		cel.Variable("size", cel.IntType),
		cel.Variable("headers", cel.MapType(cel.StringType, cel.StringType)),
		cel.Variable("text", cel.StringType),
		cel.Variable("json", cel.DynType),
		cel.Variable("key", cel.NullableType(cel.StringType)),
		cel.Variable("tombstone", cel.BoolType),
		cel.Variable("offset", cel.IntType),
		cel.Variable("timestamp", cel.TimestampType),
		cel.Function(nowFunction, cel.Overload("now", nil, cel.TimestampType, cel.FunctionBinding(now))),
		cel.Function("lowerAscii", cel.MemberOverload("string_lower_ascii", []*cel.Type{cel.StringType}, cel.StringType, cel.UnaryBinding(lowerASCII))),
		cel.CrossTypeNumericComparisons(true),
		cel.ParserRecursionLimit(nestingMax),
		cel.ASTValidators(cel.ValidateDurationLiterals(), cel.ValidateTimestampLiterals()),
	)
})

// compileCEL compiles an expression that is not empty.
func compileCEL(expression string) (*Filter, error) {
	env, err := environment()
	if err != nil {
		return nil, fmt.Errorf("set up CEL: %w", err)
	}
	f := &Filter{source: expression}
	expression, f.ofRecords = strings.CutSuffix(expression, recordDirective)
	checked, err := check(env, expression)
	if err != nil {
		return nil, err
	}
	tree := checked.NativeRep()
	prices, err := pricesOf(tree)
	if err != nil {
		return nil, err
	}
	f.vars = variables{headers: make(map[string]string), fields: fieldsOf(tree), decoder: decoder{meter: &f.meter}}
	f.linter = newLinter(tree)
	f.usesClock = len(ast.MatchDescendants(ast.NavigateAST(tree), ast.FunctionMatcher(nowFunction))) > 0
	f.frame.SetScope(&f.vars)
	f.program, err = env.Program(checked, cel.CustomDecoratorV2(f.meter.instrument(tree, prices)), cel.EvalOptions(cel.OptOptimize))
	if err != nil { // a constant that cannot be computed, such as int("x")
		return nil, errorAt(common.NoLocation, "%v", err)
	}
	return f, nil
}

func check(env *cel.Env, expression string) (*cel.Ast, error) {
	switch {
	case len(expression) > expressionBytesMax:
		return nil, errorAt(common.NoLocation, "the expression has %d bytes, and the limit is %d", len(expression), expressionBytesMax)
	case !utf8.ValidString(expression):
		return nil, errorAt(common.NoLocation, "the expression is not UTF-8")
	}
	parsed, issues := env.Parse(expression)
	if issues.Err() != nil {
		return nil, firstOf(issues)
	}
	if err := checkSubset(parsed.NativeRep()); err != nil {
		return nil, err
	}
	checked, issues := env.Check(parsed)
	if issues.Err() != nil {
		return nil, firstOf(issues)
	}
	// The type of a JSON field is known only for each entry.
	if t := checked.OutputType(); t.Kind() != types.BoolKind && t.Kind() != types.DynKind {
		return nil, errorAt(common.NoLocation, "the expression has type %.100s; want a condition, such as size > 100", t)
	}
	return checked, nil
}

func firstOf(issues *cel.Issues) *Error {
	first := issues.Errors()[0]
	reason := strings.TrimSuffix(first.Message, " (in container '')")
	if strings.HasPrefix(reason, "undeclared reference to 'partition'") {
		reason += "; a filter sees one partition at a time, and wpd topic read chooses them with --partition"
	} else if strings.HasPrefix(reason, "undeclared reference") {
		reason += "; an entry has lsn, time, size, headers, text, json, key, tombstone, offset and timestamp, and a string needs quotes"
	}
	return errorAt(first.Location, "%.300s", reason)
}

// checkSubset refuses the parts of CEL whose cost has no simple bound. It runs before the type
// check, because computed map keys can make a type grow exponentially.
func checkSubset(tree *ast.AST) (err error) {
	refuse := func(e ast.Expr, reason string) {
		if err == nil {
			err = errorAt(tree.SourceInfo().GetStartLocation(e.ID()), "%s", reason)
		}
	}
	ast.PreOrderVisit(tree.Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		switch e.Kind() {
		case ast.StructKind:
			refuse(e, "a filter cannot create protobuf messages")
		case ast.MapKind:
			for _, entry := range e.AsMap().Entries() {
				if key := entry.AsMapEntry().Key(); key.Kind() != ast.LiteralKind {
					refuse(key, "the key of a map must be a literal")
				}
			}
		case ast.CallKind:
			if args := operands(e.AsCall()); e.AsCall().FunctionName() == overloads.Matches && len(args) == 2 {
				if _, ok := stringOf(args[1]); !ok {
					refuse(args[1], "a regular expression must be a string literal")
				}
			}
		}
	}))
	return err
}

// operands returns the arguments of a call, after its receiver if it has one.
func operands(call ast.CallExpr) []ast.Expr {
	if call.IsMemberFunction() {
		return append([]ast.Expr{call.Target()}, call.Args()...)
	}
	return call.Args()
}

// stringOf returns the value of a string literal.
func stringOf(e ast.Expr) (string, bool) {
	s, ok := e.AsLiteral().(types.String)
	return string(s), ok
}
