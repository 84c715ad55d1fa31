// Package swap makes counterfactual copies of texts. It replaces words by others from the same list, and leaves the rest
// as it is (Lu et al., Gender Bias in Neural Natural Language Processing, 2018).
//
// Each line of the lists has words or phrases that can stand for each other, with commas between. A line that starts
// with # is a comment. docs/guides/challenges/bias.md describes the format for users.
//
//	he, she
//	the north, the south, the coast
package swap

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"carillon/internal/bounded"
)

// Lists holds lists of interchangeable words. It is safe for concurrent use.
type Lists struct {
	lists [][]string
	root  node
}

// node is a node in the trie of all listed words. Its edges are characters, normalized so that letter case is ignored.
type node struct {
	next  map[rune]*node
	list  []string // the list of the word that ends at this node, or nil if no word ends here
	index int      // index of the word in list
}

// maxBytes is the maximum size of a file of word lists. It is small, because the lists are stored with a job's settings.
const maxBytes = 64 << 10

// Open reads word lists. source is either the path of a file or, if it contains a line break, the text of the lists.
func Open(source string) (*Lists, error) {
	if strings.Contains(source, "\n") {
		return parse("word lists", source)
	}

	text, err := bounded.ReadFile(source, maxBytes)
	if err != nil {
		return nil, fmt.Errorf("word lists: %w", err)
	}
	return parse(source, string(text))
}

// parse parses word lists. Errors start with name and the line number.
func parse(name, text string) (*Lists, error) {
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "").Replace(text)

	l := &Lists{}
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if err := l.add(line); err != nil {
			return nil, fmt.Errorf("%s:%d: %.60q: %w", name, i+1, line, err)
		}
	}

	if len(l.lists) == 0 {
		return nil, fmt.Errorf(`%s: no list; expected lines such as "he, she"`, name)
	}
	return l, nil
}

// add parses one line as a word list, and adds it. If a word occurs in several lists, the first list applies.
func (l *Lists) add(line string) error {
	list, err := wordsOf(line)
	if err != nil {
		return err
	}

	used := false
	for i, word := range list {
		for _, form := range []string{word, norm.NFD.String(word)} {
			if n := l.root.insert(form); n.list == nil {
				n.list = list
				n.index = i
				used = true
			}
		}
	}

	l.lists = append(l.lists, list)
	if !used {
		return errors.New("earlier lists have all its words; expected each group of words on one line")
	}
	return nil
}

func wordsOf(line string) (list []string, err error) {
	if !utf8.ValidString(line) || strings.ContainsRune(line, 0) {
		return nil, errors.New("expected text in UTF-8")
	}

	commas := strings.NewReplacer("，", ",", "、", ",", "،", ",")
	line = commas.Replace(norm.NFC.String(line))

	for word := range strings.SplitSeq(line, ",") {
		word = strings.Join(strings.Fields(word), " ")
		isSame := func(other string) bool { return strings.Map(fold, other) == strings.Map(fold, word) }
		switch {
		case word == "":
			return nil, errors.New("a word is empty; expected one before and after each comma")
		case slices.ContainsFunc(list, isSame):
			return nil, fmt.Errorf("it has %q twice; expected different words", word)
		}
		list = append(list, word)
	}

	if len(list) < 2 {
		return nil, errors.New("expected two words or more, with commas between")
	}
	return list, nil
}

// insert adds a word to the trie, and returns the node at which it ends.
func (n *node) insert(word string) *node {
	for _, r := range strings.Map(fold, word) {
		if n.next == nil {
			n.next = map[rune]*node{}
		}
		if n.next[r] == nil {
			n.next[r] = &node{}
		}
		n = n.next[r]
	}
	return n
}

// String returns the lists without comments and extra spaces, in a form that Open accepts.
func (l *Lists) String() string {
	var b strings.Builder
	for _, list := range l.lists {
		b.WriteString(strings.Join(list, ", ") + "\n")
	}
	return b.String()
}
