package credentials

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"weir/proxy/sys/textfile"
)

const (
	// minSecret is the minimum length of a signing secret in characters. 32 hexadecimal digits are 128 bits.
	minSecret = 32
	// maxKeyID is the maximum length of a key ID in bytes.
	maxKeyID = 32
)

// A signingKey is an HMAC key for signed URLs.
type signingKey struct {
	id     string
	secret []byte
}

// A keyring holds signing keys with distinct IDs. The first one signs, and all of them verify. To rotate keys, append
// the new key, move it to the front once every edge has it, and remove the old one after its last token has expired.
type keyring []signingKey

// parseKeys parses a key file, which has an ID and a secret on each line. Errors give the line number, and never a
// secret.
func parseKeys(text []byte) (keyring, error) {
	var all keyring
	n := 0
	for line := range bytes.Lines(textfile.Clean(text)) {
		n++
		fields := strings.Fields(string(line))
		if len(fields) == 0 || fields[0][0] == '#' {
			continue
		}
		k, err := parseKey(fields)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		if _, twice := all.find(k.id); twice {
			return nil, fmt.Errorf("line %d: duplicate key %s", n, k.id)
		}
		all = append(all, k)
	}
	if len(all) == 0 {
		return nil, errors.New("no keys; each line needs a key ID and a secret of at least 32 characters")
	}
	return all, nil
}

func parseKey(fields []string) (signingKey, error) {
	switch {
	case !isKeyID(fields[0]):
		return signingKey{}, errors.New("key ID must be at most 32 letters, digits, dots, dashes or underscores")
	case len(fields) < 2:
		return signingKey{}, errors.New("the secret is missing after the key ID")
	case len(fields) > 2 && fields[2][0] != '#':
		return signingKey{}, errors.New("unexpected third field; secrets cannot contain spaces")
	case utf8.RuneCountInString(fields[1]) < minSecret:
		return signingKey{}, fmt.Errorf("the secret of key %s is shorter than %d characters", fields[0], minSecret)
	}
	return signingKey{fields[0], []byte(fields[1])}, nil
}

func isKeyID(s string) bool {
	return s != "" && len(s) <= maxKeyID && !strings.ContainsFunc(s, func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '.' || r == '-' ||
			r == '_')
	})
}

// find returns the key with the given ID. IDs are public, so the comparison need not take constant time.
func (k keyring) find(id string) (signingKey, bool) {
	i := slices.IndexFunc(k, func(x signingKey) bool { return x.id == id })
	if i < 0 {
		return signingKey{}, false
	}
	return k[i], true
}

// ids returns a comma-separated list of the key IDs, for error messages.
func (k keyring) ids() string {
	var s []string
	for _, x := range k {
		s = append(s, x.id)
	}
	return strings.Join(s, ", ")
}

// mac returns the HMAC-SHA256 of text (RFC 2104).
func (k signingKey) mac(text []byte) []byte {
	h := hmac.New(sha256.New, k.secret)
	h.Write(text)
	return h.Sum(nil)
}
