package jinja

// macro is the block {% macro name(a, b=1) %}.
type macro struct {
	line   int
	name   string
	params []param
	body   []node
}

type param struct {
	name string
	def  expr // the default value, or nil if there is none
}

func (n *macro) exec(_ *state, c *scope) { c.names[n.name] = n.function(c, nil) }

// function returns a function that renders the macro. If a {% call %} block invokes the macro, caller is the
// function that renders the block's body. Otherwise caller is nil.
func (n *macro) function(c *scope, caller any) *function {
	f := &function{name: n.name, macro: func(caller any) *function { return n.function(c, caller) }}
	f.fn = func(s *state, a args) any {
		defer s.leave()
		if !s.enter() || !s.countSteps(len(n.params)) {
			return nil
		}

		inner := c.newInner()
		if caller != nil {
			inner.names["caller"] = caller
		}

		given := a.bind(s, n.name, n.names()...)
		for i, p := range n.params {
			switch {
			case !isMissing(given[i]):
				inner.names[p.name] = given[i]
			case p.def != nil:
				inner.names[p.name] = s.eval(p.def, inner)
			default:
				inner.names[p.name] = undefined{what: p.name}
			}
		}

		line := s.line
		text := s.capture(func() { s.run(n.body, inner) })
		s.line = line
		return text
	}

	return f
}

func (n *macro) names() []string {
	var names []string
	for _, p := range n.params {
		names = append(names, p.name)
	}
	return names
}

// callBlock is the block {% call macro() %}body{% endcall %}. Inside the macro, caller() returns the body.
type callBlock struct {
	line   int
	call   *call
	caller *macro
}

func (n *callBlock) exec(s *state, c *scope) {
	s.line = n.line
	f, ok := s.eval(n.call.fn, c).(*function)
	if !ok || f.macro == nil {
		s.fail("{%% call %%} needs the call of a macro")
		return
	}

	caller := n.caller.function(c, nil)
	result := f.macro(caller).fn(s, evalArgs(s, c, n.call.args))
	s.write(s.str(result))
}
