package cluster

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/memberlist"

	"weir/proxy/sys/textfile"
)

// maxKeys limits the number of keys in a key file, because a packet from outside the cluster costs one decryption
// attempt per key.
const maxKeys = 8

// readKeys reads a key file. Its errors never quote the file's contents.
func readKeys(name string) ([][]byte, error) {
	if name == "" {
		return nil, nil
	}
	text, err := textfile.ReadFile(name, textfile.SmallLimit)
	if err != nil {
		return nil, fmt.Errorf("-cluster.key-file: %w", err)
	}
	keys, err := parseKeys(text)
	if err != nil {
		return nil, fmt.Errorf("-cluster.key-file %s: %w", name, err)
	}
	return keys, nil
}

// parseKeys parses one key per line. It skips empty lines and those that start with #.
func parseKeys(text []byte) (keys [][]byte, err error) {
	n := 0
	for line := range bytes.Lines(textfile.Clean(text)) {
		n++
		s := strings.TrimSpace(string(line))
		if s == "" || s[0] == '#' {
			continue
		}
		k := parseKey(s)
		if memberlist.ValidateKey(k) != nil {
			return nil, fmt.Errorf("line %d is not a key: want 16, 24 or 32 bytes in hex or base64", n)
		}
		if slices.ContainsFunc(keys, func(x []byte) bool { return bytes.Equal(x, k) }) {
			return nil, fmt.Errorf("line %d: duplicate key", n)
		}
		keys = append(keys, k)
	}
	switch {
	case len(keys) == 0:
		return nil, errors.New("no keys: want one per line, of 16, 24 or 32 bytes in hex or base64")
	case len(keys) > maxKeys:
		return nil, fmt.Errorf("%d keys, but the limit is %d", len(keys), maxKeys)
	}
	return keys, nil
}

// parseKey decodes s as hex if possible, and otherwise as base64. A base64 key that consists only of hex digits is too
// unlikely to matter.
func parseKey(s string) []byte {
	if k, err := hex.DecodeString(s); err == nil {
		return k
	}
	k, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(s, "="))
	if err != nil {
		return nil
	}
	return k
}

// keyID returns a fingerprint that identifies a key to operators without revealing it.
func keyID(k []byte) (id [4]byte) {
	sum := sha256.Sum256(append([]byte("weir key "), k...))
	return [4]byte(sum[:])
}

// installKeys replaces the ring's keys, with keys[0] as the primary. A key in both the old and the new set is never
// missing.
//
// memberlist's RemoveKey races with readers unless the key is the last in the ring. Keys to be removed are therefore
// moved to the end first, where a normal rotation leaves them anyway.
func installKeys(ring *memberlist.Keyring, keys [][]byte) error {
	for _, k := range keys {
		if err := ring.AddKey(k); err != nil {
			return err
		}
	}
	if err := ring.UseKey(keys[0]); err != nil {
		return err
	}
	isRemoved := func(k []byte) bool {
		return !slices.ContainsFunc(keys, func(x []byte) bool { return bytes.Equal(x, k) })
	}
	for {
		now := ring.GetKeys()
		i := slices.IndexFunc(now, isRemoved)
		if i < 0 {
			return nil
		}
		last := now[len(now)-1]
		if isRemoved(last) {
			if err := ring.RemoveKey(last); err != nil {
				return err
			}
			continue
		}
		// UseKey moves a key to the front of the ring, which makes it the primary key. Until the second call restores
		// keys[0], a packet may be encrypted with a key that some node lacks.
		for _, k := range [][]byte{last, keys[0]} {
			if err := ring.UseKey(k); err != nil {
				return err
			}
		}
	}
}
