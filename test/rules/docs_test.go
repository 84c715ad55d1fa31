package rules

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

const (
	indexPage    = "docs/README.md"
	designPage   = "docs/internals/design.md"
	protocolPage = "cluster/PROTOCOL.md"
)

// page is a parsed Markdown file.
type page struct {
	text    string
	anchors map[string]bool // of its headings, as GitHub generates them
	links   []link          // without those to other sites
	code    []string        // its inline code spans
}

// link is a reference to a file, or to a heading in it. The path is relative to the repository's root.
type link struct {
	line         int
	path, anchor string
}

var (
	codeSpan    = regexp.MustCompile("`[^`]+`")
	destination = regexp.MustCompile(`\]\(([^)\s]+)[^)]*\)|\b(?:src|href)="([^"]+)"|^\[[^]]+\]: +(\S+)`)
	heading     = regexp.MustCompile(`^#{1,6} +(.*)`)
	notInAnchor = regexp.MustCompile(`\]\([^)]*\)|[^\pL\pN_ -]`)
	external    = regexp.MustCompile(`^[a-z]+:`)
)

func parsePage(file, text string) page {
	p := page{text: text, anchors: map[string]bool{}}
	fenced := false
	for i, line := range strings.Split(text, "\n") {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			fenced = !fenced
		}
		if fenced {
			continue
		}
		if m := heading.FindStringSubmatch(line); m != nil {
			title := notInAnchor.ReplaceAllString(strings.ToLower(m[1]), "")
			p.anchors[strings.ReplaceAll(title, " ", "-")] = true
		}
		for _, span := range codeSpan.FindAllString(line, -1) {
			p.code = append(p.code, strings.Trim(span, "`"))
		}
		for _, m := range destination.FindAllStringSubmatch(codeSpan.ReplaceAllString(line, "code"), -1) {
			if url := m[1] + m[2] + m[3]; !external.MatchString(url) {
				p.links = append(p.links, resolve(file, i+1, url))
			}
		}
	}
	return p
}

func resolve(from string, line int, url string) link {
	target, anchor, _ := strings.Cut(url, "#")
	if target == "" {
		return link{line, from, anchor}
	}
	return link{line, path.Join(path.Dir(from), target), anchor}
}

// pages returns all Markdown files by their paths.
var pages = sync.OnceValue(func() map[string]page {
	all := map[string]page{}
	for _, file := range repositoryFiles() {
		if strings.HasSuffix(file, ".md") {
			all[file] = parsePage(file, string(must(os.ReadFile(file))))
		}
	}
	return all
})

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

func checkLink(t *testing.T, from string, l link) {
	t.Helper()
	switch {
	case !exists(l.path):
		t.Errorf("%s:%d: %s does not exist", from, l.line, l.path)
	case l.anchor != "" && !pages()[l.path].anchors[l.anchor]:
		t.Errorf("%s:%d: %s has no heading with the anchor #%s", from, l.line, l.path, l.anchor)
	}
}

func TestParsePage(t *testing.T) {
	p := parsePage("a/b.md", "## V1: `x`, or [y](https://y.org)?\n"+
		"[`c`](../c.md#d) ![e](e.svg \"title\") `[no](code.md)` <img src=\"f.png\">\n"+
		"```\n# no heading\n[no](block.md)\n```\n"+
		"[g]: #h\n")
	want := []link{{2, "c.md", "d"}, {2, "a/e.svg", ""}, {2, "a/f.png", ""}, {7, "a/b.md", "h"}}
	if !slices.Equal(p.links, want) {
		t.Errorf("links %v, want %v", p.links, want)
	}
	if len(p.anchors) != 1 || !p.anchors["v1-x-or-y"] {
		t.Errorf("anchors %v, want only v1-x-or-y", p.anchors)
	}
}

func TestLinksResolve(t *testing.T) {
	for file, p := range pages() {
		for _, l := range p.links {
			checkLink(t, file, l)
		}
	}
}

// mention matches the path of a page in a comment, a message or a script, but not inside a URL.
var mention = regexp.MustCompile(`(?:^|[^\w/]|\.\./)(docs/[\w/-]+\.(?:md|py)|\w+/(?:PROTOCOL|FORMAT)\.md)(?:#([\w-]+))?`)

// mentions returns the pages that each source file names. Datasets are left out: their text must not change.
var mentions = sync.OnceValue(func() map[string][]link {
	sources := []string{"", ".go", ".md", ".py", ".sh", ".yaml", ".tf", ".service", ".html"}
	all := map[string][]link{}
	for _, file := range repositoryFiles() {
		if !slices.Contains(sources, path.Ext(file)) {
			continue
		}
		for i, line := range strings.Split(string(must(os.ReadFile(file))), "\n") {
			if !strings.Contains(line, "docs/") && !strings.Contains(line, ".md") {
				continue
			}
			for _, m := range mention.FindAllStringSubmatch(line, -1) {
				all[file] = append(all[file], link{i + 1, m[1], m[2]})
			}
		}
	}
	return all
})

func TestMentionedPagesExist(t *testing.T) {
	for file, links := range mentions() {
		for _, l := range links {
			checkLink(t, file, l)
		}
	}
}

func TestIndexListsEveryPage(t *testing.T) {
	listed := map[string]bool{indexPage: true}
	for _, l := range pages()[indexPage].links {
		listed[l.path] = true
	}
	for file := range pages() {
		if strings.HasPrefix(file, "docs/") && !listed[file] {
			t.Errorf("%s has no link to %s", indexPage, file)
		}
	}
}

var (
	ruleAnchor = regexp.MustCompile(`^v\d+-`)
	ruleNumber = regexp.MustCompile(`\bV[1-9]\b`)
)

// Code cites a rule by its anchor, so that a search for the anchor finds where the rule is enforced.
func TestCodeCitesEveryNumberedRule(t *testing.T) {
	cited := map[string]bool{}
	for _, f := range goFiles() {
		for _, l := range mentions()[f.path] {
			if l.path == protocolPage {
				cited[l.anchor] = true
			}
		}
		for _, comment := range f.Comments {
			if number := ruleNumber.FindString(comment.Text()); number != "" {
				t.Errorf("%s: cite rule %s as %s#ANCHOR", place(comment), number, protocolPage)
			}
		}
	}
	rules := 0
	for anchor := range pages()[protocolPage].anchors {
		if !ruleAnchor.MatchString(anchor) {
			continue
		}
		rules++
		if !cited[anchor] {
			t.Errorf("no Go file cites %s#%s: where is that rule enforced?", protocolPage, anchor)
		}
	}
	if rules == 0 {
		t.Errorf("%s has no numbered rule", protocolPage)
	}
}

var (
	// repositoryPath does not match patterns and placeholders, such as data/task_NAME.go.
	repositoryPath = regexp.MustCompile(`^[a-z][a-z0-9_]*(/[a-z0-9_.-]+)+/?$`)
	qualifiedName  = regexp.MustCompile(`^([a-z]+)\.([A-Z]\w*)$`)
)

func TestInternalsNameWhatExists(t *testing.T) {
	for file, p := range pages() {
		isForContributors := strings.HasPrefix(file, "docs/internals/") || file == protocolPage || file == "test/README.md"
		if !isForContributors {
			continue
		}
		for _, name := range p.code {
			if repositoryPath.MatchString(name) && !exists(name) {
				t.Errorf("%s names %s, which does not exist", file, name)
			}
			if m := qualifiedName.FindStringSubmatch(name); m != nil && !isDeclared(m[1], m[2]) {
				t.Errorf("%s names %s, which is not declared", file, name)
			}
		}
	}
}

// isDeclared reports whether a package of this name declares a type, function or variable.
func isDeclared(pkg, name string) bool {
	declaration := regexp.MustCompile(`(?m)^(type|func|var|const) ` + name + `\b`)
	return slices.ContainsFunc(goFiles(), func(f goFile) bool {
		return f.Name.Name == pkg && declaration.MatchString(f.text)
	})
}

func TestEntryPagesAreShort(t *testing.T) {
	const maxLines, maxWords = 110, 2300
	if n := strings.Count(pages()["README.md"].text, "\n"); n > maxLines {
		t.Errorf("README.md has %d lines, want at most %d: move details to docs", n, maxLines)
	}
	if n := len(strings.Fields(pages()[designPage].text)); n > maxWords {
		t.Errorf("%s has %d words, want at most %d, which take ten minutes to read", designPage, n, maxWords)
	}
}
