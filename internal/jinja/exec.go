package jinja

import "strings"

// node is a part of a template that writes text or sets variables.
type node interface{ exec(*state, *scope) }

// scope holds the variables of a tag, such as a loop or a macro.
type scope struct {
	names map[string]any
	outer *scope
}

func (c *scope) newInner() *scope { return &scope{names: map[string]any{}, outer: c} }

// get returns the value of a variable, from the innermost scope that has it.
func (c *scope) get(name string) any {
	for ; c != nil; c = c.outer {
		if v, ok := c.names[name]; ok {
			return v
		}
	}
	return undefined{what: name}
}

// state is the state of one rendering. It keeps the first error in err, which stops all further evaluation.
type state struct {
	out    *strings.Builder
	line   int  // the current tag's line
	work   int  // the estimated cost of the rendering so far, in time and memory
	limit  int  // the rendering fails when work exceeds this
	earned int  // the steps that the values converted so far add to the budget
	depth  int  // current depth of macro calls and of recursion into lists and mappings
	nested int  // nesting depth of expressions
	jump   jump // a pending break or continue
	err    error
}

// run executes nodes until an error, a break or a continue.
func (s *state) run(nodes []node, c *scope) {
	for _, n := range nodes {
		if !s.countSteps(1) || s.jump != "" {
			return
		}
		n.exec(s, c)
	}
}

// capture calls the function run, and returns the text that it writes instead of adding it to the output.
func (s *state) capture(run func()) string {
	outer := s.out
	s.out = &strings.Builder{}
	run()
	text := s.out.String()
	s.out = outer
	return text
}

// write appends to the output of the template, or of the enclosing capture.
func (s *state) write(text string) { s.writeTo(s.out, text) }

// writeTo appends a text to b, unless b becomes too long.
func (s *state) writeTo(b *strings.Builder, text string) {
	if b.Len()+len(text) > maxText {
		s.exceed("a text is longer than %d bytes", maxText)
		return
	}
	if s.countBytes(len(text)) {
		b.WriteString(text)
	}
}

// text is the text outside of tags.
type text string

func (n text) exec(s *state, _ *scope) { s.write(string(n)) }

// output is the tag {{ value }}.
type output struct {
	line  int
	value expr
}

func (n *output) exec(s *state, c *scope) {
	s.line = n.line
	s.write(s.str(s.eval(n.value, c)))
}

type ifElse struct {
	line    int
	test    expr
	yes, no []node
}

func (n *ifElse) exec(s *state, c *scope) {
	s.line = n.line
	if truth(s.eval(n.test, c)) {
		s.run(n.yes, c)
	} else {
		s.run(n.no, c)
	}
}

// jump is the tag "break" or "continue". It stays in state.jump until the enclosing loop handles it.
type jump string

func (n jump) exec(s *state, _ *scope) { s.jump = n }

// set is the tag {% set a, b = value %} or {% set namespace.field = value %}.
type set struct {
	line    int
	targets []string
	field   string
	value   expr
}

func (n *set) exec(s *state, c *scope) {
	s.line = n.line
	n.assign(s, c, s.eval(n.value, c))
}

func (n *set) assign(s *state, c *scope, value any) {
	if n.field == "" {
		s.assign(c, n.targets, value)
		return
	}

	space, ok := c.get(n.targets[0]).(*namespace)
	if !ok {
		s.fail("%s.%s cannot be set; only fields of a namespace() can", n.targets[0], n.field)
		return
	}
	space.set(n.field, value)
}

// assign sets the target variable to value. With several targets, it unpacks the value, like Python's "a, b = value".
func (s *state) assign(c *scope, targets []string, value any) {
	if len(targets) == 1 {
		c.names[targets[0]] = value
		return
	}

	items := s.items(value)
	if len(items) != len(targets) && s.err == nil {
		s.fail("%d values for %d names", len(items), len(targets))
	}

	for i, name := range targets[:min(len(items), len(targets))] {
		c.names[name] = items[i]
	}
}

// body names a hidden variable, which passes the rendered body of a {% set %} or {% filter %} block to the block's
// filters. The name starts with a space, so that no template can refer to it.
const body = " body"

// captureSet is the block {% set name %}text{% endset %}.
type captureSet struct {
	set  *set
	body []node
}

func (n *captureSet) exec(s *state, c *scope) {
	n.set.assign(s, c, s.filterBody(n.set.line, n.set.value, n.body, c))
}

// filterBody renders the body of a block, and applies the block's filters to the text. line is where the block begins.
func (s *state) filterBody(line int, filters expr, nodes []node, c *scope) any {
	inner := c.newInner()
	text := s.capture(func() { s.run(nodes, inner) })

	s.line = line
	return s.eval(filters, &scope{names: map[string]any{body: text}, outer: c})
}

// filterTag is the block {% filter name %}text{% endfilter %}.
type filterTag struct {
	line  int
	value expr
	body  []node
}

func (n *filterTag) exec(s *state, c *scope) {
	value := s.filterBody(n.line, n.value, n.body, c)
	s.write(s.str(value))
}

// with is the block {% with a = 1 %}, or any other block with a scope of its own.
type with struct {
	line   int
	names  []string
	values []expr
	body   []node
}

func (n *with) exec(s *state, c *scope) {
	s.line = n.line
	inner := c.newInner()
	for i, name := range n.names {
		inner.names[name] = s.eval(n.values[i], c)
	}
	s.run(n.body, inner)
}
