package model

import (
	"cmp"
	"errors"
	"slices"

	"carillon/model/decoding"
)

// maxSharedTokens limits the size to which the KV cache of several texts may grow, in tokens of all rows together.
const maxSharedTokens = 32 << 10

// sharedRows are the sizes of a Batcher's batches. They are few, because each needs its own programs.
var sharedRows = []int{1, 4, 8, generateRows}

// A Batcher generates the texts of several callers in one batch, which they join and leave between steps (continuous batching: Yu et
// al., 2022, https://www.usenix.org/conference/osdi22/presentation/yu). Each caller reads its own prompt. One of them, the leader, then
// runs the steps and the callbacks of all, until its own text is complete.
//
// If the backend adds in a defined order, a text has the logits that it has alone. Otherwise they are rounded differently.
//
// The callers must take turns, as under a lock, and must need the same trainable parameters.
type Batcher struct {
	session *Session
	batch   *textBatch    // nil if no text is being generated
	texts   []*sharedText // the unfinished texts; the first is the leader's
	changed bool          // whether a text has joined or left since the last step
}

// A Caller is what a Batcher needs to know about a goroutine that takes turns with others.
type Caller struct {
	// Yield is like decoding.Config.Yield for the steps of a shared batch. An error ends the texts of all callers.
	Yield func() error
	// Pass lets others have their turns, even if the caller's is not over.
	Pass func()
	// Follow lets others have their turns while wait blocks, and another caller generates the text.
	Follow func(wait func())
}

// sharedText is one caller's text.
type sharedText struct {
	search *checkedSearch
	token  int32 // the newest token, which the next step reads
	source int   // the padded length of an encoder's input, or 0
	limit  int   // the most tokens that its self-attention may cache
	at     cacheRow

	err  error
	wake chan struct{} // signals that the text has ended, or that its caller is now the leader
}

// NewBatcher returns a Batcher without texts.
func (s *Session) NewBatcher() *Batcher { return &Batcher{session: s} }

// Generate is like Session.Generate for one prompt, without beam search. Another goroutine may call c's callbacks, so they must not
// block. c.Yield applies only until the text joins the batch, so use c.IsComplete to cancel it.
func (b *Batcher) Generate(prompt []int32, c decoding.Config, caller Caller) (_ []int32, err error) {
	prompts := [][]int32{prompt}
	g := generation{session: b.session, config: c, rows: 1}
	if err := g.check(prompts); err != nil {
		return nil, err
	}
	if c.MaxNewTokens < 1 {
		return nil, nil
	}

	g.fit(len(prompt))
	own := g.newTextBatch(prompts)
	defer func() { err = errors.Join(err, own.free()) }()

	b.session.limitPrograms()
	logits, err := b.locked(own.prefill)
	t := &sharedText{
		search: g.newSearch(prompt, 0),
		source: own.source(),
		limit:  int(own.positions[0]) + c.MaxNewTokens,
		at:     cacheRow{batch: own},
		wake:   make(chan struct{}, 1),
	}

	// The text continues alone for as long as the batch has no room.
	for err == nil && !t.add(logits) {
		if b.admits(t) {
			err = b.join(t, caller)
			break
		}
		logits, err = b.locked(func() ([]float32, error) { return own.step([]int32{t.token}, []int32{0}) })
	}

	if err := cmp.Or(err, t.search.err); err != nil {
		return nil, err
	}
	return t.search.Text(), nil
}

// locked runs a pass.
func (b *Batcher) locked(run func() ([]float32, error)) ([]float32, error) {
	b.session.mu.RLock()
	defer b.session.mu.RUnlock()

	return run()
}

// add chooses the next token, and reports whether the text is complete.
func (t *sharedText) add(logits []float32) bool {
	tokens, _ := t.search.Add(logits)
	t.token = tokens[0]
	return t.search.Done()
}

// admits reports whether the batch has room for another text, even if all texts reach their limits.
func (b *Batcher) admits(t *sharedText) bool {
	switch len(b.texts) {
	case 0:
		return true
	case generateRows:
		return false
	}

	texts := append(slices.Clip(b.texts), t)
	shape := b.shapeFor(texts)
	for _, t := range texts {
		shape.slots = max(shape.slots, b.session.doubledLength(t.limit))
	}
	return shape.rows*(shape.slots+shape.source) <= maxSharedTokens
}

// shapeFor returns the shape of a batch in which texts can take their next step.
func (b *Batcher) shapeFor(texts []*sharedText) cacheShape {
	size, _ := slices.BinarySearch(sharedRows, len(texts))
	shape := cacheShape{rows: sharedRows[size]}

	for _, t := range texts {
		shape.slots = max(shape.slots, b.session.doubledLength(int(t.at.position())+2))
		if t.source > 0 {
			shape.source = max(shape.source, t.source, b.session.doubledLength(t.source))
		}
	}
	return shape
}

// join adds a text to the batch, and returns when it has ended.
func (b *Batcher) join(t *sharedText, caller Caller) error {
	b.texts = append(b.texts, t)
	if len(b.texts) == 1 {
		b.batch = t.at.batch.take()
		t.at.batch = b.batch
	} else {
		b.changed = true
		caller.Follow(func() { <-t.wake })
	}

	if slices.Contains(b.texts, t) {
		return b.lead(t, caller)
	}
	return t.err
}

// errAbandoned is what the other callers get if the leader panics.
var errAbandoned = errors.New("the generation of another text in the same batch has failed")

// lead runs steps until the leader's own text has ended, and then wakes the next leader. After an error, it ends all texts.
func (b *Batcher) lead(own *sharedText, caller Caller) (err error) {
	err = errAbandoned
	defer func() {
		if err != nil {
			b.remove(func(*sharedText) bool { return true }, err)
		}

		if len(b.texts) > 0 {
			b.texts[0].wake <- struct{}{}
			return
		}
		err = errors.Join(err, b.batch.free())
		b.batch = nil
		b.changed = false
	}()

	for {
		hasChanged := b.changed
		if err := b.step(caller); err != nil {
			return err
		}
		if own.search.Done() {
			return nil
		}

		// Callers that have left need a turn to return, and more may be waiting behind those that have joined.
		if hasChanged {
			caller.Pass()
		}
	}
}

// step adds a token to each text.
func (b *Batcher) step(caller Caller) error {
	if b.changed {
		if err := b.arrange(); err != nil {
			return err
		}
	}

	// Texts may join while the step yields. They wait for the next one.
	texts := slices.Clone(b.texts)
	tokens := make([]int32, len(b.batch.positions))
	positions := make([]int32, len(tokens))
	for _, t := range texts {
		tokens[t.at.row] = t.token
		positions[t.at.row] = t.at.position()
	}

	b.batch.positions = positions
	b.batch.yield = caller.Yield
	logits, err := b.locked(func() ([]float32, error) { return b.batch.step(tokens, make([]int32, len(tokens))) })
	if err != nil {
		return err
	}

	vocab := len(logits) / len(tokens)
	for _, t := range texts {
		t.add(logits[t.at.row*vocab:][:vocab])
	}

	b.remove(func(t *sharedText) bool { return t.search.Done() }, nil)
	return nil
}

// remove ends some texts with an error, which may be nil, and wakes their callers.
func (b *Batcher) remove(hasEnded func(*sharedText) bool, err error) {
	b.texts = slices.DeleteFunc(b.texts, func(t *sharedText) bool {
		if !hasEnded(t) {
			return false
		}

		b.changed = true
		t.err = err
		close(t.wake)
		return true
	})
}

// arrange copies the texts into a new batch, if one has joined, or if a smaller batch is enough.
func (b *Batcher) arrange() error {
	b.changed = false
	shape := b.shapeFor(b.texts)

	hasJoined := func(t *sharedText) bool { return t.at.batch != b.batch }
	isTooLarge := shape.rows < len(b.batch.positions) || shape.slots < b.batch.slots || shape.source < b.batch.source()
	if !isTooLarge && !slices.ContainsFunc(b.texts, hasJoined) {
		return nil
	}

	var rows []cacheRow
	for _, t := range b.texts {
		rows = append(rows, t.at)
	}

	old := b.batch
	var err error
	b.batch, err = stackRows(rows, shape)

	for i, t := range b.texts {
		t.at = cacheRow{batch: b.batch, row: i}
	}
	return errors.Join(err, old.free())
}
