package jinja

import (
	"slices"
	"strconv"
	"strings"
)

// tuple parses an expression, or several separated by commas as a tuple.
func (p *parser) tuple() expr {
	first := p.expr()
	if !p.is(",") {
		return first
	}

	items := []expr{first}
	for p.accept(",") {
		if t := p.peek(); t.kind == tokenOutputEnd || t.kind == tokenBlockEnd || p.is(")") {
			break
		}
		items = append(items, p.expr())
	}
	return &listOf{items: items, tuple: true}
}

// expr parses a whole expression, such as "a if test else b".
func (p *parser) expr() expr {
	p.deeper()
	defer p.shallower()

	x := p.orTest()
	for p.accept("if") {
		c := &conditional{test: p.orTest(), yes: x}
		if p.accept("else") {
			c.no = p.expr()
		}
		x = c
	}
	return x
}

func (p *parser) orTest() expr {
	x := p.andTest()
	for p.accept("or") {
		x = &logic{or: true, a: x, b: p.andTest()}
	}
	return x
}

func (p *parser) andTest() expr {
	x := p.notTest()
	for p.accept("and") {
		x = &logic{a: x, b: p.notTest()}
	}
	return x
}

func (p *parser) notTest() expr {
	if !p.accept("not") {
		return p.comparison()
	}

	p.deeper()
	defer p.shallower()
	return &not{x: p.notTest()}
}

// comparison parses a chain of comparisons, such as a < b < c, including the operators "in" and "not in".
func (p *parser) comparison() expr {
	first := p.sum()

	var rest []operand
	for op := p.acceptComparison(); op != ""; op = p.acceptComparison() {
		rest = append(rest, operand{op: op, x: p.sum()})
	}

	if len(rest) == 0 {
		return first
	}
	return &compare{first: first, rest: rest}
}

// acceptComparison skips a comparison operator, and returns it. It returns "" if the next token does not start one.
func (p *parser) acceptComparison() string {
	for _, op := range []string{"==", "!=", "<", "<=", ">", ">=", "in"} {
		if p.accept(op) {
			return op
		}
	}

	if p.is("not") && p.tokens[p.pos+1].text == "in" {
		p.next()
		p.next()
		return "not in"
	}
	return ""
}

// binary parses left-associative operators of the same precedence.
func (p *parser) binary(operand func() expr, ops ...string) expr {
	x := operand()
	for {
		t := p.peek()
		if t.kind != tokenOp || !slices.Contains(ops, t.text) {
			return x
		}

		p.next()
		x = &arithmetic{op: t.text, a: x, b: operand()}
	}
}

func (p *parser) sum() expr     { return p.binary(p.joined, "+", "-") }
func (p *parser) joined() expr  { return p.binary(p.product, "~") }
func (p *parser) product() expr { return p.binary(p.power, "*", "/", "//", "%") }
func (p *parser) power() expr   { return p.binary(p.filteredUnary, "**") }

// filteredUnary parses a value with an optional sign, followed by its filters. -x|abs means (-x)|abs.
func (p *parser) filteredUnary() expr {
	x := p.unary()

	p.deeper()
	defer p.shallower()
	return p.filters(x)
}

// unary parses a value with an optional sign.
func (p *parser) unary() expr {
	p.deeper()
	defer p.shallower()

	switch {
	case p.accept("-"):
		return &arithmetic{op: "-", a: constant{value: int64(0)}, b: p.unary()}
	case p.accept("+"):
		return &arithmetic{op: "+", a: constant{value: int64(0)}, b: p.unary()}
	default:
		return p.postfix(p.primary())
	}
}

func (p *parser) primary() expr {
	switch t := p.next(); {
	case t.kind == tokenName:
		return p.word(t)
	case t.kind == tokenString:
		texts := []string{t.text}
		for p.peek().kind == tokenString {
			texts = append(texts, p.next().text)
		}
		return constant{value: strings.Join(texts, "")}
	case t.kind == tokenInt:
		n, err := strconv.ParseInt(t.text, 10, 64)
		hasLeadingZero := len(t.text) > 1 && t.text[0] == '0' && strings.Trim(t.text, "0") != ""
		isValid := err == nil && !hasLeadingZero
		if !isValid {
			p.fail("%q is not a 64-bit integer", t.text)
		}
		return constant{value: n}
	case t.kind == tokenFloat:
		n, err := strconv.ParseFloat(t.text, 64)
		if err != nil {
			p.fail("%q is not a number", t.text)
		}
		return constant{value: n}
	case t.kind == tokenOp && t.text == "(":
		return p.brackets()
	case t.kind == tokenOp && t.text == "[":
		return &listOf{items: p.items("]")}
	case t.kind == tokenOp && t.text == "{":
		return p.dict()
	default:
		p.fail("unexpected %s, expected a value", t)
		return constant{value: nil}
	}
}

// word parses a name: a variable or a constant such as true.
func (p *parser) word(t token) expr {
	switch t.text {
	case "true", "True":
		return constant{value: true}
	case "false", "False":
		return constant{value: false}
	case "none", "None":
		return constant{value: nil}
	case "not", "and", "or", "in", "is", "if", "else":
		p.fail("unexpected %s, expected a value", t)
	}

	p.variables[t.text] = true
	return &variable{name: t.text}
}

// brackets parses (a) and (a, b) after the opening bracket.
func (p *parser) brackets() expr {
	if p.accept(")") {
		return &listOf{tuple: true}
	}
	x := p.tuple()
	p.want(")")
	return x
}

// separated parses a comma-separated list, up to and including its closing bracket. It calls item to parse each element.
func (p *parser) separated(end string, item func()) {
	for first := true; p.err == nil && !p.accept(end); first = false {
		if !first {
			p.want(",")
			if p.accept(end) { // The list has a trailing comma.
				return
			}
		}
		item()
	}
}

// items parses expressions separated by commas, up to and including the closing bracket.
func (p *parser) items(end string) (items []expr) {
	p.separated(end, func() { items = append(items, p.expr()) })
	return items
}

func (p *parser) dict() expr {
	d := &dictOf{}
	p.separated("}", func() {
		d.keys = append(d.keys, p.expr())
		p.want(":")
		d.values = append(d.values, p.expr())
	})
	return d
}

// postfix parses the fields, subscripts and calls after a value.
func (p *parser) postfix(x expr) expr {
	for {
		switch {
		case p.accept("."):
			switch t := p.next(); t.kind {
			case tokenInt:
				n, _ := strconv.ParseInt(t.text, 10, 64)
				x = &item{x: x, key: constant{value: n}}
			case tokenName:
				x = &field{x: x, name: t.text}
			default:
				p.fail("unexpected %s, expected the name of a field", t)
			}
		case p.accept("["):
			x = p.subscript(x)
		case p.accept("("):
			x = &call{fn: x, args: p.arguments()}
		default:
			return x
		}
	}
}

// subscript parses an index or a slice after the opening bracket.
func (p *parser) subscript(x expr) expr {
	start := p.optionalBound()
	if !p.accept(":") {
		p.want("]")
		if start == nil {
			p.fail("[] needs an index")
		}
		return &item{x: x, key: start}
	}

	stop := p.optionalBound()
	var step expr
	if p.accept(":") {
		step = p.optionalBound()
	}
	p.want("]")
	return &slice{x: x, bounds: [3]expr{start, stop, step}}
}

// optionalBound parses the start, the stop or the step of a slice. It returns nil if that part is omitted.
func (p *parser) optionalBound() expr {
	if p.err != nil || p.is(":") || p.is("]") {
		return nil
	}
	return p.expr()
}

// arguments parses the arguments of a call after the opening bracket.
func (p *parser) arguments() []argument {
	var args []argument
	p.separated(")", func() {
		if p.is("*") || p.is("**") {
			p.fail("arguments with * and ** are not supported")
		}

		var a argument
		t := p.peek()
		isNamed := t.kind == tokenName && p.tokens[p.pos+1].kind == tokenOp && p.tokens[p.pos+1].text == "="
		if isNamed {
			p.next()
			p.next()
			a.name = t.text
		} else if len(args) > 0 && args[len(args)-1].name != "" {
			p.fail("positional argument after a named one")
		}

		a.value = p.expr()
		args = append(args, a)
	})
	return args
}

// filters parses the filters, tests and calls after a value.
func (p *parser) filters(x expr) expr {
	for {
		switch {
		case p.accept("|"):
			x = p.filter(x)
		case p.accept("is"):
			x = p.test(x)
		case p.accept("("):
			x = &call{fn: x, args: p.arguments()}
		default:
			return x
		}
	}
}

// filter parses the name of a filter and its arguments.
func (p *parser) filter(x expr) expr {
	f := &filtered{value: x, name: p.name()}
	if p.err == nil && filters[f.name] == nil {
		p.fail("filter %q is not supported", f.name)
	}

	if p.accept("(") {
		f.args = p.arguments()
	}
	return f
}

// test parses the test that follows the operator "is".
func (p *parser) test(x expr) expr {
	negated := p.accept("not")
	t := &tested{value: x, name: p.name()}
	if p.err == nil && tests[t.name] == nil {
		p.fail("test %q is not supported", t.name)
	}

	if p.accept("(") {
		t.args = p.arguments()
	} else if p.startsValue() {
		t.args = []argument{{value: p.postfix(p.primary())}}
	}

	if negated {
		return &not{x: t}
	}
	return t
}

// startsValue reports whether the next token starts a value. It detects a test's argument without parentheses, such
// as the 3 in "x is divisibleby 3".
func (p *parser) startsValue() bool {
	t := p.peek()
	switch t.kind {
	case tokenName:
		return !slices.Contains([]string{"else", "or", "and", "if", "is", "in", "not", "recursive"}, t.text)
	case tokenString, tokenInt, tokenFloat:
		return true
	}
	return t.kind == tokenOp && strings.Contains("[{", t.text)
}
