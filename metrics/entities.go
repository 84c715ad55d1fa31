package metrics

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"unicode"
)

// Span is an entity that covers the words [From, To) of a text.
type Span struct {
	Type     string
	From, To int
}

// outside is the tag of a word that belongs to no entity.
const outside = "O"

// These are the prefixes of the tags in the schemes IOB, IOE, IOBES, BILOU and BMES.
const (
	tagPrefixes        = "BIMELSU"
	continuingPrefixes = "IMEL" // The word may belong to the previous word's entity.
	openPrefixes       = "BIM"  // The next word may belong to the same entity.
)

// IsEntityTag reports whether a label is O, or an entity's type with the prefix of a known scheme, such as B-PER or M-ORG.
func IsEntityTag(label string) bool {
	prefix, typ := splitTag(label)
	return label == outside || (label == prefix+"-"+typ && !strings.ContainsFunc(typ, unicode.IsSpace))
}

// InsideTags maps each label to the tag that continues its entity: I-PER for B-PER, or M-PER if the labels use the scheme BMES. A tag
// without a prefix, such as O or NOUN, continues itself. The values need not be among the labels.
func InsideTags(labels []string) map[string]string {
	prefix := "I"
	if slices.ContainsFunc(labels, func(label string) bool { return label == "M" || strings.HasPrefix(label, "M-") }) {
		prefix = "M"
	}
	markEntities := MarkEntities(labels)

	inside := make(map[string]string, len(labels))
	for _, tag := range labels {
		inside[tag] = tag
		if _, typ := splitTag(tag); typ != tag && markEntities {
			inside[tag] = prefix + tag[1:]
		}
	}
	return inside
}

// MarkEntities reports whether a model's labels are tags of entities, such as O and B-PER, and not classes of single
// words, such as NOUN.
func MarkEntities(labels []string) bool {
	return slices.ContainsFunc(labels, func(label string) bool { return label == outside || strings.HasPrefix(label, "B-") })
}

// Entities returns the entities that the tags of a text's words mark. It reads the schemes IOB1, IOB2, IOE and
// IOBES like seqeval's default mode and the CoNLL-2000 script, so I-PER after O begins an entity. In addition, L-
// and U- (BILOU) count as E- and S-, and M- (BMES) and a tag without a prefix count as I-.
func Entities(tags []string) (all []Span) {
	open := false // whether the last entity may continue
	for i, tag := range tags {
		if tag == outside {
			open = false
			continue
		}

		prefix, typ := splitTag(tag)
		continuesEntity := open && all[len(all)-1].Type == typ && strings.Contains(continuingPrefixes, prefix)
		if continuesEntity {
			all[len(all)-1].To++
		} else {
			all = append(all, Span{Type: typ, From: i, To: i + 1})
		}
		open = strings.Contains(openPrefixes, prefix)
	}
	return all
}

// splitTag splits a tag such as "B-PER" into "B" and "PER". A bare "PER" gets the prefix "I". As in seqeval, a bare "B"
// gets the type "_".
func splitTag(tag string) (prefix, typ string) {
	prefix, typ, _ = strings.Cut(tag, "-")
	if len(prefix) != 1 || !strings.Contains(tagPrefixes, prefix) {
		return "I", tag
	}
	return prefix, cmp.Or(typ, "_")
}

// TallySpans compares the true and the predicted spans of each text. A span is right if its type and both of its
// ends match. TallySpans returns the sorted types, and a tally for each type.
func TallySpans(truth, predicted [][]Span) (types []string, tallies Tallies) {
	byType := map[string]Tally{}
	add := func(s Span, occurs, isPredicted bool) {
		t := byType[s.Type]
		t.Add(occurs, isPredicted)
		byType[s.Type] = t
	}

	for i := range truth {
		unmatched := map[Span]bool{}
		for _, s := range predicted[i] {
			unmatched[s] = true
		}

		for _, s := range truth[i] {
			add(s, true, unmatched[s])
			delete(unmatched, s)
		}
		for s := range unmatched {
			add(s, false, true)
		}
	}

	types = slices.Sorted(maps.Keys(byType))
	for _, typ := range types {
		tallies = append(tallies, byType[typ])
	}
	return types, tallies
}

// Spans returns the entities that the tags of a text's words mark. labels lists all tags that the model knows. If they
// are not entity tags, but for example parts of speech, each word becomes a span of its own.
func Spans(tags, labels []string) (all []Span) {
	if MarkEntities(labels) {
		return Entities(tags)
	}

	for i, tag := range tags {
		all = append(all, Span{Type: tag, From: i, To: i + 1})
	}
	return all
}
