package jinja

import (
	"fmt"
	"slices"
)

// parser builds the syntax tree. After the first error, peek and next return only tokenEnd, so that parsing stops.
type parser struct {
	tokens    []token
	pos       int
	depth     int
	loops     int // number of enclosing loops, for break and continue
	err       error
	variables map[string]bool // the names that expressions read
}

// fail stores the first error, with its line.
func (p *parser) fail(format string, args ...any) {
	if p.err == nil {
		p.err = fmt.Errorf("line %d: %w", p.tokens[p.pos].line, fmt.Errorf(format, args...))
	}
}

func (p *parser) peek() token {
	if p.err != nil {
		return token{}
	}
	return p.tokens[p.pos]
}

func (p *parser) next() token {
	t := p.peek()
	if t.kind != tokenEnd {
		p.pos++
	}
	return t
}

// is reports whether the next token is an operator or a name with this text.
func (p *parser) is(text string) bool {
	t := p.peek()
	return (t.kind == tokenOp || t.kind == tokenName) && t.text == text
}

// accept skips the next token if it is an operator or a name with this text, and reports whether
// it was.
func (p *parser) accept(text string) bool {
	ok := p.is(text)
	if ok {
		p.pos++
	}
	return ok
}

func (p *parser) want(text string) {
	if !p.accept(text) {
		p.fail("unexpected %s, expected %q", p.peek(), text)
	}
}

func (p *parser) wantKind(kind tokenKind, what string) token {
	if t := p.peek(); t.kind != kind {
		p.fail("unexpected %s, expected %s", t, what)
	}
	return p.next()
}

func (p *parser) name() string { return p.wantKind(tokenName, "a name").text }

// deeper increases the nesting depth of brackets and tags, and records an error above maxDepth. Pair each call with
// p.shallower().
func (p *parser) deeper() {
	p.depth++
	if p.depth > maxDepth {
		p.fail("tags or brackets are nested more than %d deep", maxDepth)
	}
}

func (p *parser) shallower() { p.depth-- }

// body parses nodes until it meets a tag whose name is in ends, such as {% endif %}. It consumes that tag's "{%", and
// leaves the name for the caller to read.
func (p *parser) body(ends ...string) []node {
	p.deeper()
	defer p.shallower()

	var nodes []node
	for {
		switch t := p.next(); t.kind {
		case tokenEnd:
			if len(ends) > 0 {
				p.fail("no {%% %s %%}", ends[len(ends)-1])
			}
			return nodes
		case tokenText:
			nodes = append(nodes, text(t.text))
		case tokenOutput:
			x := p.tuple()
			p.wantKind(tokenOutputEnd, `"}}"`)
			nodes = append(nodes, &output{line: t.line, value: x})
		case tokenBlock:
			if name := p.peek(); name.kind == tokenName && slices.Contains(ends, name.text) {
				return nodes
			}
			nodes = append(nodes, p.statement(t.line))
		default:
			p.fail("%s outside of a tag", t)
		}
	}
}

// inner parses the rest of a block: the "%}" of its opening tag, its body, and its closing tag, such as {% endif %}.
func (p *parser) inner(end string) []node {
	p.endBlock()
	body := p.body(end)
	p.want(end)
	p.endBlock()
	return body
}

func (p *parser) endBlock() { p.wantKind(tokenBlockEnd, `"%}"`) }

// statement parses a block tag after {%.
func (p *parser) statement(line int) node {
	switch name := p.name(); name {
	case "if":
		return p.ifTag(line)
	case "for":
		return p.forTag(line)
	case "set":
		return p.setTag(line)
	case "macro":
		return p.macroTag(line)
	case "call":
		return p.callTag(line)
	case "filter":
		return p.filterTag(line)
	case "with":
		return p.withTag(line)
	case "generation":
		// This tag marks the assistant's text, and has no effect on the output.
		return &with{line: line, body: p.inner("endgeneration")}
	case "break", "continue":
		if p.loops == 0 {
			p.fail("%s outside of a loop", name)
		}
		p.endBlock()
		return jump(name)
	default:
		p.fail("tag %q is not supported in chat templates", name)
		return nil
	}
}

func (p *parser) ifTag(line int) node {
	n := &ifElse{line: line, test: p.expr()}
	p.endBlock()
	n.yes = p.body("elif", "else", "endif")

	switch {
	case p.accept("elif"):
		p.deeper()
		defer p.shallower()
		n.no = []node{p.ifTag(p.peek().line)}
		return n
	case p.accept("else"):
		n.no = p.inner("endif")
		return n
	}

	p.want("endif")
	p.endBlock()
	return n
}

func (p *parser) forTag(line int) node {
	n := &forLoop{line: line, targets: p.targets()}
	p.want("in")
	n.in = p.orTest()
	if p.is(",") {
		p.fail("the list after in needs brackets")
	}
	if p.accept("if") {
		n.filter = p.expr()
	}
	if p.is("recursive") {
		p.fail("recursive loops are not supported")
	}
	p.endBlock()

	p.loops++
	n.body = p.body("else", "endfor")
	p.loops--

	if p.accept("else") {
		n.empty = p.inner("endfor")
		return n
	}

	p.want("endfor")
	p.endBlock()
	return n
}

// targets parses the names of the variables to set.
func (p *parser) targets() []string {
	if p.accept("(") {
		names := p.targets()
		p.want(")")
		return names
	}

	names := []string{p.target()}
	for p.accept(",") {
		names = append(names, p.target())
	}
	return names
}

func (p *parser) target() string {
	name := p.name()
	if slices.Contains([]string{"true", "false", "none", "True", "False", "None"}, name) {
		p.fail("%q cannot be set", name)
	}
	return name
}

func (p *parser) setTag(line int) node {
	n := &set{line: line, targets: p.targets()}
	if p.accept(".") {
		n.field = p.name()
	}

	if p.accept("=") {
		n.value = p.tuple()
		p.endBlock()
		return n
	}

	n.value = p.filters(&variable{name: body})
	return &captureSet{set: n, body: p.inner("endset")}
}

func (p *parser) macroTag(line int) node {
	n := &macro{line: line, name: p.target()}
	n.params = p.params()
	n.body = p.macroBody("endmacro")
	return n
}

// params parses the parameters of a macro, with their defaults.
func (p *parser) params() []param {
	var params []param
	p.want("(")
	for p.err == nil && !p.accept(")") {
		if len(params) > 0 {
			p.want(",")
		}

		x := param{name: p.target()}
		if p.accept("=") {
			x.def = p.expr()
		}
		params = append(params, x)
	}
	return params
}

func (p *parser) callTag(line int) node {
	n := &callBlock{line: line, caller: &macro{line: line, name: "caller"}}
	if p.is("(") {
		n.caller.params = p.params()
	}

	x, ok := p.filteredUnary().(*call)
	if !ok {
		p.fail("{%% call %%} needs the call of a macro")
	}
	n.call = x

	n.caller.body = p.macroBody("endcall")
	return n
}

// macroBody parses the body of a macro. A macro that is defined inside a loop does not run as part of that loop, so
// the count of enclosing loops is reset, which makes a stray break or continue in the body an error.
func (p *parser) macroBody(end string) []node {
	loops := p.loops
	p.loops = 0
	defer func() { p.loops = loops }()
	return p.inner(end)
}

func (p *parser) filterTag(line int) node {
	value := p.filters(p.filter(&variable{name: body}))
	return &filterTag{line: line, value: value, body: p.inner("endfilter")}
}

func (p *parser) withTag(line int) node {
	n := &with{line: line}
	for p.err == nil && p.peek().kind == tokenName {
		n.names = append(n.names, p.target())
		p.want("=")
		n.values = append(n.values, p.expr())
		if !p.accept(",") {
			break
		}
	}

	n.body = p.inner("endwith")
	return n
}
