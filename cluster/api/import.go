package api

import "carillon/internal/hub"

// ImportRequest asks for a file with the weights of a base model.
type ImportRequest struct {
	File hub.WeightFile `json:"file"`

	// Token is the user's access token for the Hub at Endpoint, or "". The coordinator keeps it in memory until the download has ended. It
	// asks only its own Hub, and uses the token only if that is the same.
	Token    string `json:"token,omitempty"`
	Endpoint string `json:"endpoint,omitempty"`
}

// ImportStatus says how far an import has got.
type ImportStatus struct {
	Bytes      int64  `json:"bytes"` // that are in the store
	Done       bool   `json:"done,omitempty"`
	Error      string `json:"error,omitempty"`       // why it has failed; the next request tries again
	NeedsToken bool   `json:"needs_token,omitempty"` // the Hub has refused the download, which a token may change
}
