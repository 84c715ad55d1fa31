package chat

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Row holds the tokens of a conversation, or of its first messages.
type Row struct {
	Tokens   []int32
	Trained  []bool // whether each token has a loss
	Excluded []bool // whether the data excludes each token from the loss, even with train_on_inputs
	Mismatch string // how the text before an answer differs from its generation prompt, or ""

	// EmptyReasoning is set if the template has put an empty reasoning block before an answer, and that block has a loss.
	EmptyReasoning bool
}

// Encode returns a conversation's tokens, and which of them have a loss: what the
// assistant says and the end of its turn, in all its turns or only in the last one.
//
// The text is tokenized as a whole, as for generation. To find a turn in the tokens, Encode
// compares them with the tokens of two shorter texts: the conversation before the turn, with the
// generation prompt, and the conversation up to the end of the turn.
//
// Some templates render a turn differently once others follow: Qwen3's drops the reasoning of
// earlier answers, and Mistral's puts the system message into the last question. Such a turn is
// learned in a row of its own that ends with it, as the model will generate it. So is a turn whose generation
// prompt has more than the template writes in the history, such as Gemma 4's empty thought.
func (c *Template) Encode(x Conversation, maskHistory bool) ([]Row, error) {
	if err := c.CheckFormattedOnce(x); err != nil {
		return nil, err
	}

	formatted := c.isFormatted(x)
	if !formatted {
		x = c.complete(x)
	}

	e := &chatEncoder{Template: c, Conversation: x, formatted: formatted}
	var rows []*chatText
	for i, m := range slices.Backward(e.Messages) {
		if !m.HasLoss() {
			continue
		}

		if len(rows) == 0 {
			whole, err := e.text(len(e.Messages))
			if err != nil {
				return nil, err
			}
			if err := c.checkTools(x); err != nil {
				return nil, err
			}
			rows = append(rows, whole)
		}

		row, err := e.markTrainedIn(rows[len(rows)-1], i)
		if err != nil {
			return nil, err
		}
		if row != rows[len(rows)-1] {
			rows = append(rows, row)
		}

		if maskHistory {
			break
		}
	}
	return rowsWithLoss(rows), e.exclude(rows)
}

// markTrainedIn marks message i as trained in the shared row if possible, and otherwise in a new row that ends with the
// message. It returns the row that it used.
func (e *chatEncoder) markTrainedIn(shared *chatText, i int) (*chatText, error) {
	prompt := ""
	if i > 0 && e.Messages[i].Role == "assistant" {
		prompt, _ = e.renderStart(i, true) // If rendering fails, markTrained reports the error.
	}

	if shared.mismatch(prompt) == "" && shared.markTrained(i) == nil {
		return shared, nil
	}

	row, err := e.text(i + 1)
	if err != nil {
		return nil, err
	}

	// A new row does not help if it differs from the generation prompt too.
	if row.mismatch(prompt) != "" && shared.markTrained(i) == nil {
		row = shared
	} else if err := row.markTrained(i); err != nil {
		return nil, err
	}

	row.Mismatch = cmp.Or(row.mismatch(prompt), row.Mismatch)
	return row, nil
}

// exclude marks the tokens of messages that the data excludes from the loss. This matters only with train_on_inputs.
func (e *chatEncoder) exclude(rows []*chatText) error {
	for _, t := range rows {
		for i, m := range e.Messages[:t.n] {
			if !e.TrainOnInputs || m.Loss != LossOff {
				continue
			}

			from, to, _, err := t.span(i)
			if err != nil {
				return err
			}
			for j := from; j < to; j++ {
				t.Excluded[j] = true
			}
		}
	}
	return nil
}

// rowsWithLoss returns the rows with a loss, in the order of the conversation.
func rowsWithLoss(texts []*chatText) (rows []Row) {
	for _, t := range slices.Backward(texts) {
		if slices.Contains(t.Trained, true) {
			rows = append(rows, t.Row)
		}
	}
	return rows
}

// chatEncoder holds the state that all rows of a conversation share.
type chatEncoder struct {
	*Template
	Conversation
	formatted bool // see isFormatted
}

// chatText is the text of a row: the first n messages.
type chatText struct {
	*chatEncoder
	n      int
	text   string
	prompt string // the last message's generation prompt, if text starts with it
	Row
}

// text renders the first n messages.
func (e *chatEncoder) text(n int) (*chatText, error) {
	text, err := e.renderStart(n, false)
	if err != nil {
		return nil, err
	}

	t := &chatText{chatEncoder: e, n: n, text: text}
	if last := e.Messages[n-1]; last.Role == "assistant" && n > 1 {
		t.followPrompt(last.Content)
	}

	t.Tokens = t.encode(t.text)
	t.Trained = make([]bool, len(t.Tokens))
	t.Excluded = make([]bool, len(t.Tokens))
	return t, nil
}

// markTrained marks the tokens of message i as trained.
func (t *chatText) markTrained(i int) error {
	from, to, end, err := t.span(i)
	if err != nil {
		return err
	}

	if err := t.checkWritten(i, end); err != nil {
		return err
	}

	if t.leavesCallOpen(t.Messages[i], t.Tokens[from:to]) {
		return fmt.Errorf("chat template %s: no stop token ends the tool call of message %d, so the model would not wait for the result; "+
			"use a chat_template that ends each turn with a special token", t.name, i+1)
	}

	for j := from; j < to; j++ {
		t.Trained[j] = true
	}

	if t.insertsEmptyReasoning(t.Messages[i], t.Tokens[from:to]) {
		t.EmptyReasoning = true
	}

	return t.leaveOut(i, end)
}

// checkWritten returns an error if a part of message i is missing from end, the text rendered up to that message's end.
// Some templates strip the reasoning from an answer, or ignore the field that holds it. White space is ignored.
func (t *chatText) checkWritten(i int, end string) error {
	parts := map[string]any{"content": t.Messages[i].Content}
	for _, f := range t.Messages[i].Fields {
		if slices.Contains([]string{"reasoning_content", "reasoning", "thinking"}, f.Key) {
			parts[f.Key] = f.Value
		}
	}

	for name, value := range parts {
		text, _ := value.(string)
		text = strings.TrimSpace(text)
		if !strings.Contains(end, text) && !strings.Contains(withoutSpace(end), withoutSpace(text)) {
			return fmt.Errorf("chat template %s: it leaves out a part of the field %s of message %d, such as its reasoning: "+
				"use a chat_template that renders this field, or remove it from the data", t.name, name, i+1)
		}
	}
	return nil
}

func withoutSpace(text string) string { return strings.Join(strings.Fields(text), "") }

// span returns the range of tokens to train on for message i, and the rendered text up to the end of that message.
func (t *chatText) span(i int) (from, to int, end string, err error) {
	isLast := i >= t.n-1

	end = t.text
	if !isLast {
		if end, err = t.startOfText(i+1, false); err != nil {
			return 0, 0, "", err
		}
	}

	prompt := t.prompt
	if !isLast || prompt == "" {
		if prompt, err = t.promptOf(i, end); err != nil {
			return 0, 0, "", err
		}
	}

	from = t.commonTokens(prompt)
	to = len(t.Tokens)
	if len(end) < len(t.text) {
		to = t.commonTokens(end)
	}
	return from, t.trimSpace(from, to), end, nil
}

// leaveOut removes the NoLoss ranges of message i from the loss. end is the rendered text up to the end of that message.
func (t *chatText) leaveOut(i int, end string) error {
	m := t.Messages[i]
	if len(m.NoLoss) == 0 {
		return nil
	}

	at := strings.LastIndex(end, m.Content)
	if at < 0 {
		return fmt.Errorf("chat template %s: it changes the text of message %d, so that the parts without a loss cannot be found",
			t.name, i+1)
	}

	for _, part := range m.NoLoss {
		first, _ := t.tokensBefore(end[:at+part.From])
		last, exact := t.tokensBefore(end[:at+part.To])
		if !exact {
			last++ // A token that is partly in the range has no loss either.
		}
		for j := first; j < min(last, len(t.Tokens)); j++ {
			t.Trained[j] = false
			t.Excluded[j] = true
		}
	}
	return nil
}

// startOfText renders the first n messages. It returns an error unless the result is a prefix of the row's text.
func (t *chatText) startOfText(n int, generationPrompt bool) (string, error) {
	text, err := t.renderStart(n, generationPrompt)
	if err == nil && !strings.HasPrefix(t.text, text) {
		err = fmt.Errorf("chat template %s: it changes message %d when others follow, so its turns cannot be found; "+
			"set mask_history: true to train on the last turn only, or another chat_template", t.name, n)
	}
	return text, err
}

func (e *chatEncoder) renderStart(n int, generationPrompt bool) (string, error) {
	if e.formatted {
		return e.renderFormatted(e.Messages[:n]), nil
	}
	return e.render(e.Messages[:n], e.Tools, generationPrompt)
}

// promptOf returns the text after which message i is generated. A generation prompt may continue
// differently from the message (one that opens a <think> block); then only their common
// beginning counts. Other roles have no generation prompt: their text starts where their
// content does.
func (t *chatText) promptOf(i int, withTurn string) (string, error) {
	if i == 0 && t.Messages[i].Role == "assistant" {
		return t.firstPrompt(withTurn)
	}

	before := ""
	var err error
	if i > 0 {
		if before, err = t.startOfText(i, false); err != nil {
			return "", err
		}
	}

	if t.Messages[i].Role != "assistant" {
		return t.headerOf(i, t.Messages[i], before, withTurn)
	}

	prompt, err := t.renderStart(i, true)
	if err == nil && !strings.HasPrefix(prompt, before) {
		err = fmt.Errorf("chat template %s: its generation prompt changes the text before it", t.name)
	}
	return prompt, err
}

// headerOf returns the text that the template writes before the content of m, when m is message i. It finds that text
// by rendering a placeholder as the content. The header must start with before, and be a prefix of withTurn.
func (t *chatText) headerOf(i int, m Message, before, withTurn string) (string, error) {
	const placeholder = "CONTENT OF THE MESSAGE"
	m.Content = placeholder
	text, err := t.render(append(t.Messages[:i:i], m), t.Tools, false)
	if err != nil {
		return "", err
	}

	header, _, ok := strings.Cut(text, placeholder)
	if !ok || !strings.HasPrefix(header, before) || !strings.HasPrefix(withTurn, header) {
		return "", fmt.Errorf("chat template %s: the text of message %d cannot be found in its output", t.name, i+1)
	}
	return header, nil
}

// firstPrompt returns the text before an answer that opens the conversation. Many templates render nothing for an empty
// conversation, so firstPrompt renders the generation prompt that follows this turn, and looks for it in withTurn.
func (t *chatText) firstPrompt(withTurn string) (string, error) {
	after, err := t.renderStart(1, true)
	if err != nil {
		return "", err
	}

	opening, ok := strings.CutPrefix(after, withTurn)
	if at := strings.Index(withTurn, opening); ok && at >= 0 {
		return withTurn[:at+len(opening)], nil
	}
	return "", nil
}

// commonTokens returns how many tokens text and the row have in common at their start.
func (t *chatText) commonTokens(text string) int {
	n, _ := t.tokensBefore(text)
	return n
}

// tokensBefore returns the number of leading tokens that text and the row share, and whether they cover all of text.
func (t *chatText) tokensBefore(text string) (n int, exact bool) {
	ids := t.encode(text)
	for n < min(len(ids), len(t.Tokens)) && t.Tokens[n] == ids[n] {
		n++
	}
	return n, n == len(ids)
}

// trimSpace removes white space from the end of a turn if it follows a special token,
// which already ends the turn.
func (t *chatText) trimSpace(from, to int) int {
	end := to
	for end > from && !t.tok.IsSpecial(t.Tokens[end-1]) && strings.TrimSpace(t.tok.Decode(t.Tokens[end-1:end])) == "" {
		end--
	}

	if end > from && t.tok.IsSpecial(t.Tokens[end-1]) {
		return end
	}
	return to
}
