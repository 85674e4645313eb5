package unary

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
)

// A nonce is a random value per request, which the server echoes. It keeps a caching proxy from answering with an old
// response, such as the grant of a lock that has since been released.

// withNonce returns a new nonce, and the request in JSON with the nonce's bits added as white space. No two bodies are
// then equal, so a cache has no answer for them, even if a proxy drops the header that carries the nonce.
func withNonce(request any) (nonce string, body []byte, err error) {
	var random [16]byte
	rand.Read(random[:])
	if message, isBinary := request.(Protobuf); isBinary {
		// Only the outcomes of Once are binary. A cache is harmless there: the lease id makes each body unique to its
		// attempt, and a repetition has the same answer.
		return hex.EncodeToString(random[:]), message, nil
	}
	object, err := json.Marshal(request)
	if err != nil {
		return "", nil, err
	}
	// After the opening brace, each bit becomes a space or a tab.
	body = []byte{'{'}
	for bit := range 8 * len(random) {
		body = append(body, " \t"[random[bit/8]>>(bit%8)&1])
	}
	return hex.EncodeToString(random[:]), append(body, object[1:]...), nil
}

// isReplayed reports whether a response has the nonce of another request.
func isReplayed(body []byte, nonce string) bool {
	var response struct{ Nonce string }
	return json.Unmarshal(body, &response) == nil && response.Nonce != "" && response.Nonce != nonce
}
