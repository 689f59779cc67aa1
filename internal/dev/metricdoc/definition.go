package main

import (
	"errors"
	"go/ast"
	"regexp"
	"slices"
	"strings"
)

var (
	// constructor matches the functions of packages prometheus and promauto.
	constructor = regexp.MustCompile(`^New(Counter|Gauge|Histogram|Summary|Untyped)(Vec|Func)?$`)
	// setMethod matches the methods of telemetry.Metrics.
	setMethod = regexp.MustCompile(`^(Counter|Gauge|Histogram|Flag)(Vec|Func)?$`)
	// constDistribution matches the functions that make a histogram or a summary of a prometheus.Desc.
	constDistribution = regexp.MustCompile(`NewConst(Native)?(Histogram|Summary)`)
)

// definition is a call that makes a metric, with the arguments that describe it.
type definition struct {
	kind        string // empty for a prometheus.Desc, which has no type
	name, help  ast.Expr
	prefixes    []ast.Expr // Namespace and Subsystem
	labels      []ast.Expr // names, or lists of names
	constLabels []ast.Expr // maps
	ofSet       bool       // made by a telemetry.Metrics, which may have a prefix
	unreadable  error
}

// definitionOf reports whether a call in a file makes a metric.
func definitionOf(call *ast.CallExpr, file *ast.File) (definition, bool) {
	selector, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return definition{}, false
	}
	function, args := selector.Sel.Name, call.Args
	if function == "NewDesc" && len(args) == 4 {
		return definition{name: args[0], help: args[1], labels: args[2:3], constLabels: []ast.Expr{args[3]}}, true
	}
	if m := constructor.FindStringSubmatch(function); m != nil && len(args) > 0 {
		d := fromOptions(args[0])
		d.kind = strings.ToLower(m[1])
		if m[2] == "Vec" {
			d.labels = args[1:]
		}
		return d, true
	}
	if m := setMethod.FindStringSubmatch(function); m != nil && len(args) >= 2 && !isPackage(selector.X, file) {
		d := definition{kind: strings.ToLower(m[1]), name: args[0], help: args[1], ofSet: true}
		switch function {
		case "Flag":
			d.kind = "gauge"
		case "CounterVec", "GaugeVec":
			d.labels = args[2:]
		case "HistogramVec":
			d.labels = args[3:]
		}
		return d, true
	}
	if constDistribution.MatchString(function) {
		return definition{unreadable: errors.New("a prometheus.Desc must be a counter or a gauge")}, true
	}
	return definition{}, false
}

// isPackage tells a function of another package, such as limits.Gauge, from a method.
func isPackage(e ast.Expr, file *ast.File) bool {
	name, ok := e.(*ast.Ident)
	return ok && slices.ContainsFunc(file.Imports, func(spec *ast.ImportSpec) bool {
		return strings.HasSuffix(spec.Path.Value, "/"+name.Name+`"`)
	})
}

// fromOptions reads a literal such as prometheus.GaugeOpts{…}.
func fromOptions(options ast.Expr) definition {
	literal, ok := options.(*ast.CompositeLit)
	if !ok {
		return definition{unreadable: errors.New("the options are not a literal")}
	}
	fields := make(map[string]ast.Expr)
	for _, element := range literal.Elts {
		if field, ok := element.(*ast.KeyValueExpr); ok {
			fields[lastName(field.Key)] = field.Value
		}
	}
	d := definition{name: fields["Name"], help: fields["Help"]}
	for _, key := range []string{"Namespace", "Subsystem"} {
		if prefix, ok := fields[key]; ok {
			d.prefixes = append(d.prefixes, prefix)
		}
	}
	if labels, ok := fields["ConstLabels"]; ok {
		d.constLabels = []ast.Expr{labels}
	}
	return d
}

// evaluate returns the metric that the definition makes in a scope.
func (d definition) evaluate(s scope) (m metric, err error) {
	if d.unreadable != nil {
		return m, d.unreadable
	}
	parts, err := s.texts(slices.Concat(d.prefixes, []ast.Expr{d.name}))
	if err != nil {
		return m, err
	}
	m.name = strings.Join(parts, "_")
	if m.help, err = s.text(d.help); err != nil {
		return m, err
	}
	if m.labels, err = s.texts(slices.Concat(d.labels, d.constLabels)); err != nil {
		return m, err
	}
	slices.Sort(m.labels)
	switch {
	case d.kind != "":
		m.kind = d.kind
	case strings.HasSuffix(m.name, "_total"): // Prometheus's convention
		m.kind = "counter"
	default:
		m.kind = "gauge"
	}
	return m, nil
}

// lastName returns b for the expressions b and a.b, and otherwise nothing.
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}
