package tasks

// Base is what a base model can do, which limits the tasks that it can learn.
type Base int

// The kinds of base models.
const (
	Decoder        Base = iota // generates text, or gets a head
	ChatModel                  // a decoder with a chat template
	Encoder                    // only gets a head
	EncoderDecoder             // only generates text
)
