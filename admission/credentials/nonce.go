package credentials

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"net/netip"
	"time"
)

// nonceTTL is how long a Digest nonce is valid for new requests.
const nonceTTL = 5 * time.Minute

// A Digest nonce is the hexadecimal form of a timestamp, random bytes, and an HMAC over both and the client's address.
// These are the end offsets of the three parts.
const (
	nonceTime = 8
	nonceBody = nonceTime + 8
	nonceLen  = nonceBody + sha256.Size
)

// A nonceIssuer issues and verifies Digest nonces without storing them. A nonce is valid only in the process that
// issued it.
type nonceIssuer struct{ secret []byte }

func newNonceIssuer() nonceIssuer {
	n := nonceIssuer{make([]byte, 32)}
	rand.Read(n.secret) //nolint:errcheck // never fails
	return n
}

// issue returns a new nonce that is bound to addr.
func (n nonceIssuer) issue(now time.Time, addr netip.Addr) string {
	var b [nonceLen]byte
	binary.BigEndian.PutUint64(b[:], uint64(now.Unix()))
	rand.Read(b[nonceTime:nonceBody]) //nolint:errcheck // never fails
	copy(b[nonceBody:], n.mac(b[:nonceBody], addr))
	return hex.EncodeToString(b[:])
}

// verify reports whether this process issued the nonce for addr, and whether it is still fresh. A timestamp in the
// future is tolerated, since the clock may have been set back.
func (n nonceIssuer) verify(nonce string, now time.Time, addr netip.Addr) (valid, fresh bool) {
	var b [nonceLen]byte
	if len(nonce) != hex.EncodedLen(nonceLen) {
		return false, false
	}
	if _, err := hex.Decode(b[:], []byte(nonce)); err != nil || !hmac.Equal(b[nonceBody:], n.mac(b[:nonceBody], addr)) {
		return false, false
	}
	age := now.Sub(time.Unix(int64(binary.BigEndian.Uint64(b[:])), 0))
	return true, age < nonceTTL && age > -nonceTTL
}

func (n nonceIssuer) mac(body []byte, addr netip.Addr) []byte {
	m := hmac.New(sha256.New, n.secret)
	m.Write(body)
	from := addr.As16() // the same for an IPv4 address and its IPv4-mapped form
	m.Write(from[:])
	return m.Sum(nil)
}
