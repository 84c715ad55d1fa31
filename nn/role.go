package nn

// Role identifies a module's function, independently of the name that a model family gives it. It is a bit set: a
// fused projection has the roles Query|Key|Value or Gate|Up, and its outputs are in that order. Only modules that a
// fine-tuning method or an exporter needs to find have a role. For all others it is 0.
type Role uint32

// The roles of modules.
const (
	Query Role = 1 << iota
	Key
	Value
	AttentionOutput
	Gate
	Up
	Down
	QueryNorm
	KeyNorm
	AttentionNorm       // the norm before attention
	PostAttentionNorm   // the norm of the attention's output, before the residual sum
	FeedForwardNorm     // the norm before the feed-forward sublayer
	PostFeedForwardNorm // the norm of the feed-forward output, before the residual sum
	FinalNorm
	TokenEmbeddings
	LMHead
	Router // computes the gates of experts
)

// Has reports whether r includes one of the roles.
func (r Role) Has(roles Role) bool { return r&roles != 0 }

// As returns a copy of p with the given role. The role is passed on to the module's Decl.Role and Linear.Role.
func (p Params) As(role Role) Params {
	p.role = role
	return p
}
