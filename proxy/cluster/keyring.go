package cluster

import (
	"crypto/aes"
	"crypto/cipher"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"
)

// secrets are the cluster's keys.
type keyring struct {
	ring     *memberlist.Keyring // nil without keys
	reloadMu sync.Mutex          // held by Reload, before Cluster.mu

	// Cluster.mu guards these.
	keys     [][]byte
	fileInfo os.FileInfo // their file as it was read last
}

// load reads the first keys and makes memberlist's ring of them.
func (s *keyring) load(file string) (err error) {
	s.fileInfo, _ = os.Stat(file)
	if s.keys, err = readKeys(file); err != nil || s.keys == nil {
		return err
	}
	s.ring, err = memberlist.NewKeyring(s.keys, s.keys[0])
	return err
}

// open reports whether a packet was sealed with one of the keys. In a cluster without keys, none
// is sealed and all pass.
func (s *keyring) canDecrypt(packet []byte, label string) bool {
	return s.ring == nil || slices.ContainsFunc(s.ring.GetKeys(), func(key []byte) bool { return decrypts(key, packet, label) })
}

// Reload reads the file of keys again. If that fails the last ones go on. It need
// not be called: changes are seen within a second or two.
func (c *Cluster) Reload() error {
	c.keyring.reloadMu.Lock()
	defer c.keyring.reloadMu.Unlock()
	seen, _ := os.Stat(c.opt.KeyFile)
	c.mu.Lock()
	c.keyring.fileInfo = seen
	c.mu.Unlock()
	keys, err := readKeys(c.opt.KeyFile)
	if err != nil || keys == nil {
		return err
	}
	if err := installKeys(c.keyring.ring, keys); err != nil {
		return err
	}
	c.log.Info("keys read", zap.Int("keys", len(keys)))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.keyring.keys = keys
	c.publishState(time.Now())
	return nil
}

// lookAtKeys reads the file of keys again when it has changed. One that is missing
// is being replaced.
func (c *Cluster) reloadKeysIfChanged() {
	if c.opt.KeyFile == "" {
		return
	}
	now, err := os.Stat(c.opt.KeyFile)
	if err != nil {
		return
	}
	c.mu.Lock()
	seen := c.keyring.fileInfo
	c.mu.Unlock()
	if seen != nil && now.Size() == seen.Size() && now.ModTime().Equal(seen.ModTime()) && os.SameFile(now, seen) {
		return
	}
	if err := c.Reload(); err != nil {
		c.log.Warn("keys not read, the last ones go on", zap.Error(err))
	}
}

// sealVersion is that of memberlist's encryption: a version, a nonce, and AES-GCM with the label
// as additional data.
const encryptionVersion = 1

// opens reports whether a packet was sealed with a key. Memberlist has the same, and keeps it to
// itself.
func decrypts(key, packet []byte, label string) bool {
	block, err := aes.NewCipher(key)
	if err != nil {
		return false
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil || len(packet) < 1+gcm.NonceSize() || packet[0] != encryptionVersion {
		return false
	}
	nonce, text := packet[1:1+gcm.NonceSize()], packet[1+gcm.NonceSize():]
	_, err = gcm.Open(nil, nonce, text, []byte(label))
	return err == nil
}
