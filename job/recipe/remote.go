package recipe

import (
	"fmt"
	"path/filepath"
	"strings"

	"carillon/job"
)

// RemoteProblem checks a recipe key that a client of `carillon serve` has set, with its value in s. It returns the
// reason for rejecting the value, or "" if the value is allowed.
func RemoteProblem(name string, s job.Spec) string {
	k := keysByName[name]
	if k == nil || k.remote == nil {
		return "a request cannot set this key"
	}
	return k.remote(s)
}

// anyValue allows every value. Use it for keys that cannot name a path, an address or a model, or add processes.
func anyValue(job.Spec) string { return "" }

const namesAPath = "a request cannot name a path of the server"

// noValue rejects every value. Use it for keys that name paths.
func noValue(job.Spec) string { return namesAPath }

func atMost(limit, value int) string {
	return when(value > limit, "%d; expected at most %d", value, limit)
}

// onlyNamedTemplates allows only built-in chat templates. A client's own Jinja code would run in the server's process.
func onlyNamedTemplates(s job.Spec) string {
	switch {
	case filepath.Ext(s.ChatTemplate) == ".jinja":
		return namesAPath
	case strings.Contains(s.ChatTemplate, "{"):
		return "a request cannot bring its own Jinja; expected the name of a template, such as chatml"
	}
	return ""
}

// onlyProgramTexts allows grader scripts only inline, because a path would refer to the server's files.
func onlyProgramTexts(s job.Spec) string {
	for _, g := range s.Graders {
		if g.Program != "" && !strings.HasPrefix(g.Program, "#!") {
			return namesAPath
		}
	}
	return ""
}

// fewRepeats limits how often a template may repeat a column. The server expands the template for every
// prediction, and each repeat copies the input.
func fewRepeats(s job.Spec) string {
	const maxRepeats = 4

	for _, d := range s.Datasets {
		for _, name := range d.Template.Columns() {
			if strings.Count(string(d.Template), "{"+name+"}") > maxRepeats {
				return fmt.Sprintf("it has {%.40s} more than %d times, which is the limit", name, maxRepeats)
			}
		}
	}
	return ""
}
