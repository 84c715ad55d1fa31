package data

import (
	"cmp"
	"fmt"

	"carillon/data/chat"
	"carillon/data/schema"
)

// unreadKwargs finds the examples whose own chat_template_kwargs have a variable that the template never reads.
type unreadKwargs struct {
	count int
	first string
}

// add checks an example. template may be nil if no example is a conversation.
func (u *unreadKwargs) add(x schema.Example, template *chat.Template) {
	if x.Kwargs == "" {
		return
	}

	if err := template.CheckReads(x.Kwargs); err != nil {
		u.count++
		u.first = cmp.Or(u.first, fmt.Sprintf("%s: %v", x.From, err))
	}
}

func (u *unreadKwargs) warnings() []string {
	if u.count == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s (in %s)", u.first, plural(u.count, "example"))}
}
