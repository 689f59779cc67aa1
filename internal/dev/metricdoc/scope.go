package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"maps"
)

// scope holds the expression that each name stands for. The expression is nil if it is not known.
type scope map[string]ast.Expr

// declare adds the names that a declaration defines. In a function, those are its parameters and local names too.
func (s scope) declare(decl ast.Decl) {
	declared := make(map[string]bool)
	add := func(name string, value ast.Expr) {
		if declared[name] {
			value = nil // blocks are not told apart, so either could be meant
		}
		declared[name] = true
		s[name] = value
	}
	_, inFunction := decl.(*ast.FuncDecl)
	ast.Inspect(decl, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ValueSpec:
			for i, name := range n.Names {
				add(name.Name, valueAt(n.Values, i, len(n.Names)))
			}
			return inFunction
		case *ast.TypeSpec:
			return false
		case *ast.AssignStmt:
			for i, target := range n.Lhs {
				if name, ok := target.(*ast.Ident); ok {
					add(name.Name, valueAt(n.Rhs, i, len(n.Lhs)))
				}
			}
		case *ast.RangeStmt:
			add(lastName(n.Key), nil)
			add(lastName(n.Value), nil)
		case *ast.Field:
			for _, name := range n.Names {
				add(name.Name, nil)
			}
		}
		return true
	})
}

// valueAt returns the value of name i of count, or nil if the names have no value each.
func valueAt(values []ast.Expr, i, count int) ast.Expr {
	if len(values) != count {
		return nil
	}
	return values[i]
}

// withArguments returns a copy in which a function's parameters stand for the arguments of one call.
func (s scope) withArguments(signature *ast.FuncType, args []ast.Expr) scope {
	bound := maps.Clone(s)
	for _, field := range signature.Params.List {
		_, variadic := field.Type.(*ast.Ellipsis)
		for _, name := range field.Names {
			switch {
			case variadic:
				bound[name.Name] = &ast.CompositeLit{Elts: args}
			case len(args) > 0:
				bound[name.Name] = args[0]
				args = args[1:]
			}
		}
	}
	return bound
}

// without returns the scope in which to evaluate a name's expression. A name that refers to itself is unknown there.
func (s scope) without(name string) scope {
	rest := maps.Clone(s)
	delete(rest, name)
	return rest
}

// value evaluates literals, names, sums and calls of fmt.Sprintf.
func (s scope) value(e ast.Expr) (constant.Value, error) {
	switch e := e.(type) {
	case nil:
		return nil, errors.New("the name or the help is missing")
	case *ast.BasicLit:
		return constant.MakeFromLiteral(e.Value, e.Kind, 0), nil
	case *ast.Ident:
		if s[e.Name] != nil {
			return s.without(e.Name).value(s[e.Name])
		}
	case *ast.BinaryExpr:
		if e.Op == token.ADD {
			return s.sum(e.X, e.Y)
		}
	case *ast.CallExpr:
		if lastName(e.Fun) == "Sprintf" {
			return s.sprintf(e.Args[0], e.Args[1:])
		}
	}
	return nil, fmt.Errorf("the value of %s is not known", types.ExprString(e))
}

func (s scope) sum(left, right ast.Expr) (constant.Value, error) {
	x, errLeft := s.value(left)
	y, errRight := s.value(right)
	if err := errors.Join(errLeft, errRight); err != nil {
		return nil, err
	}
	return constant.BinaryOp(x, token.ADD, y), nil
}

func (s scope) sprintf(format ast.Expr, args []ast.Expr) (constant.Value, error) {
	text, err := s.text(format)
	if err != nil {
		return nil, err
	}
	var values []any
	for _, arg := range args {
		v, err := s.value(arg)
		if err != nil {
			return nil, err
		}
		values = append(values, constant.Val(v))
	}
	return constant.MakeString(fmt.Sprintf(text, values...)), nil
}

// text evaluates a string.
func (s scope) text(e ast.Expr) (string, error) {
	v, err := s.value(e)
	if err != nil {
		return "", err
	}
	if v.Kind() != constant.String {
		return "", fmt.Errorf("%s is not a string", types.ExprString(e))
	}
	return constant.StringVal(v), nil
}

// texts evaluates strings, lists of strings and the keys of maps, and returns them in one list.
func (s scope) texts(expressions []ast.Expr) (all []string, err error) {
	for _, e := range expressions {
		some, err := s.flatten(e)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

func (s scope) flatten(e ast.Expr) ([]string, error) {
	switch e := e.(type) {
	case *ast.CompositeLit:
		return s.texts(e.Elts)
	case *ast.KeyValueExpr:
		return s.flatten(e.Key)
	case *ast.Ident:
		if e.Name == "nil" {
			return nil, nil
		}
		if s[e.Name] != nil {
			return s.without(e.Name).flatten(s[e.Name])
		}
	}
	text, err := s.text(e)
	return []string{text}, err
}
