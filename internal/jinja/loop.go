package jinja

// forLoop is the block {% for target in values if filter %}.
type forLoop struct {
	line    int
	targets []string
	in      expr
	filter  expr
	body    []node
	empty   []node // the else part, for a loop without items
}

func (n *forLoop) exec(s *state, c *scope) {
	s.line = n.line
	items := n.chosen(s, c, s.items(s.eval(n.in, c)))
	if len(items) == 0 {
		s.run(n.empty, c)
		return
	}

	for i := range items {
		if !s.countSteps(1) {
			return
		}

		inner := c.newInner()
		inner.names["loop"] = &loop{items: items, i: i}
		s.assign(inner, n.targets, items[i])
		s.run(n.body, inner)

		jump := s.jump
		s.jump = ""
		if jump == "break" {
			return
		}
	}
}

// chosen returns the items that pass the loop's filter.
func (n *forLoop) chosen(s *state, c *scope, items []any) []any {
	if n.filter == nil {
		return items
	}

	var kept []any
	for _, item := range items {
		inner := c.newInner()
		s.assign(inner, n.targets, item)
		if s.countSteps(1) && truth(s.eval(n.filter, inner)) {
			kept = append(kept, item)
		}
	}
	return kept
}

// loop is the variable "loop" inside a loop.
type loop struct {
	items []any
	i     int
}

// field returns an attribute such as loop.index.
func (l *loop) field(name string) any {
	n := len(l.items)

	switch name {
	case "index":
		return int64(l.i + 1)
	case "index0":
		return int64(l.i)
	case "revindex":
		return int64(n - l.i)
	case "revindex0":
		return int64(n - l.i - 1)
	case "length":
		return int64(n)
	case "depth": // The depth is constant, because recursive loops are not supported.
		return int64(1)
	case "depth0":
		return int64(0)
	case "first":
		return l.i == 0
	case "last":
		return l.i == n-1
	case "previtem":
		return l.at(l.i-1, name)
	case "nextitem":
		return l.at(l.i+1, name)
	case "cycle":
		return &function{name: name, fn: func(s *state, a args) any {
			if len(a.plain) == 0 {
				s.fail("loop.cycle without values")
				return nil
			}
			return a.plain[l.i%len(a.plain)]
		}}
	}

	return undefined{what: "loop." + name}
}

func (l *loop) at(i int, name string) any {
	if i < 0 || i >= len(l.items) {
		return undefined{what: "loop." + name}
	}
	return l.items[i]
}
