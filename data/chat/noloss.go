package chat

import (
	"fmt"
	"strings"
	"unicode"
)

// leaveOut removes from the loss the parts of message i's content that the dataset excludes (Message.NoLoss). A token that is only
// partly in such a part has no loss either.
func (t *chatText) leaveOut(i int, span messageSpan) error {
	m := t.Messages[i]
	if len(m.NoLoss) == 0 {
		return nil
	}

	notFound := fmt.Errorf("chat template %s: it changes the text of message %d, so that the parts without a loss cannot be found",
		t.name, i+1)

	at, written, ok := t.findContent(i, span)
	if !ok {
		return notFound
	}

	for _, part := range m.NoLoss {
		part = TextRange{From: max(part.From, written.From), To: min(part.To, written.To)}
		if part.From >= part.To {
			continue
		}

		from, _, okFrom := t.tokensAround(span.rendered[:at+part.From-written.From])
		_, to, okTo := t.tokensAround(span.rendered[:at+part.To-written.From])
		if !okFrom || !okTo {
			return notFound
		}

		for j := from; j < to; j++ {
			t.Trained[j] = false
			t.Excluded[j] = true
		}
	}
	return nil
}

// findContent returns the range of message i's content that the template has written, and its offset in the row's text. Many
// templates trim the white space around a content.
func (t *chatText) findContent(i int, span messageSpan) (at int, written TextRange, ok bool) {
	content := t.Messages[i].Content
	trimmed := strings.TrimSpace(content)
	indent := len(content) - len(strings.TrimLeftFunc(content, unicode.IsSpace))

	// Look right after the message's header first, because a tool call or the end of the turn may repeat a short content.
	header, err := t.headerOf(i, t.Messages[i], "", span.rendered)
	rest := trimStart(span.rendered[len(header):])
	at = len(span.rendered) - len(rest)
	if err != nil || !strings.HasPrefix(rest, trimmed) {
		at = strings.LastIndex(span.rendered, trimmed)
		if at < 0 {
			return 0, written, false
		}
		if _, after, _ := t.tokensAround(span.rendered[:at+len(trimmed)]); after <= span.from {
			return 0, written, false // An earlier message has this text.
		}
	}

	written = TextRange{From: indent, To: indent + len(trimmed)}
	if strings.HasPrefix(span.rendered[at:], content[indent:]) {
		written.To = len(content)
	}
	if strings.HasSuffix(span.rendered[:at], content[:indent]) && at-indent >= len(header) {
		written.From = 0
		at -= indent
	}
	return at, written, true
}

// tokensAround locates the end of a prefix of the row's text. Tokens[:before] lie wholly in the prefix, and Tokens[after:] wholly behind
// it. The two differ if the prefix ends inside a token. ok is false if the tokens do not spell the text.
func (t *chatText) tokensAround(prefix string) (before, after int, ok bool) {
	// The tokens of a prefix differ from those of the whole text only in its last word.
	const maxDiffering = 256

	ids := t.encode(prefix)
	n := t.commonTokens(prefix)
	if n == len(ids) {
		return n, n, true
	}

	from := max(0, n-1) // Decoding may drop a space at the start.
	end := t.tok.Decode(ids[from:])
	for after = n + 1; after <= min(len(t.Tokens), n+maxDiffering); after++ {
		switch text := t.tok.Decode(t.Tokens[from:after]); {
		case text == end:
			return after, after, true
		case strings.HasPrefix(text, end):
			return after - 1, after, true
		}
	}
	return 0, 0, false
}
