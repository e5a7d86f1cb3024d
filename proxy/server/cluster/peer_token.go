package cluster

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A peer token authenticates a request between edges in the Weir-Peer header. It consists of the node's name, a
// timestamp, and an HMAC of both, the cluster's label and the path under the primary cluster key. It is valid for one
// path and a short time only.

const (
	// peerTokenTTL is a token's lifetime, and also the allowed clock skew.
	peerTokenTTL = 30 * time.Second
	// maxPeerToken limits a token's length, in bytes.
	maxPeerToken = maxName + 100
)

// PeerToken returns the value of the Weir-Peer header for a canonical path. It returns "" in a cluster without keys,
// where edges cannot authenticate.
func (c *Cluster) PeerToken(path string) string { return c.peerTokenAt(path, time.Now()) }

// withLabel returns what a token covers.
func (c *Cluster) withLabel(path string) string { return "label " + c.opt.Label + " " + path }

func (c *Cluster) peerTokenAt(path string, now time.Time) string {
	keys := c.keys()
	if len(keys) == 0 {
		return ""
	}
	text := fmt.Sprintf("%s,%d", c.self.Name, now.Unix())
	return text + "," + hex.EncodeToString(sign(keys[0], text, c.withLabel(path)))
}

func (c *Cluster) keys() [][]byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.keyring.keys // the slice is replaced, never modified
}

// VerifyPeerToken reports whether token is a valid Weir-Peer value for path.
func (c *Cluster) VerifyPeerToken(token, path string) bool {
	return c.verifyPeerTokenAt(token, path, time.Now())
}

func (c *Cluster) verifyPeerTokenAt(token, path string, now time.Time) bool {
	if len(token) > maxPeerToken {
		return false
	}
	i := strings.LastIndexByte(token, ',')
	if i < 0 {
		return false
	}
	text := token[:i]
	sum, err := hex.DecodeString(token[i+1:])
	_, stamp, ok := strings.Cut(text, ",")
	at, err2 := strconv.ParseInt(stamp, 10, 64)
	if age := now.Sub(time.Unix(at, 0)); !ok || err != nil || err2 != nil || age > peerTokenTTL || age < -peerTokenTTL {
		return false
	}
	return slices.ContainsFunc(c.keys(), func(key []byte) bool {
		return hmac.Equal(sum, sign(key, text, c.withLabel(path)))
	})
}

func sign(key []byte, text, path string) []byte {
	m := hmac.New(sha256.New, append([]byte("weir peer "), key...))
	m.Write([]byte(text + "\n" + path)) //nolint:errcheck // never fails
	return m.Sum(nil)
}
