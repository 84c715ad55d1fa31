package tasks

// Base is a kind of base model. It limits the tasks that the model can learn.
type Base int

// The kinds of base models.
const (
	Decoder        Base = iota // a decoder-only model, which generates text or gets a head
	ChatModel                  // a decoder with a chat template
	Encoder                    // an encoder-only model, which cannot generate text
	EncoderDecoder             // a sequence-to-sequence model, which only generates text
)
