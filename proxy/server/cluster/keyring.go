package cluster

import (
	"crypto/aes"
	"crypto/cipher"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"
)

// A keyring holds the cluster's encryption keys.
type keyring struct {
	ring     *memberlist.Keyring // nil without keys
	reloadMu sync.Mutex          // serializes Reload; acquired before Cluster.mu

	credentials atomic.Pointer[peerCredentials] // nil without keys

	// Guarded by Cluster.mu:
	keys     [][]byte
	fileInfo os.FileInfo // the key file at its last load
}

// load reads the initial keys and builds memberlist's keyring.
func (k *keyring) load(file, label string) (err error) {
	k.fileInfo, _ = os.Stat(file)
	if k.keys, err = readKeys(file); err != nil || k.keys == nil {
		return err
	}
	if k.ring, err = memberlist.NewKeyring(k.keys, k.keys[0]); err != nil {
		return err
	}
	return k.deriveCredentials(k.keys, label)
}

func (k *keyring) deriveCredentials(keys [][]byte, label string) error {
	p, err := newPeerCredentials(keys, label)
	if err == nil {
		k.credentials.Store(p)
	}
	return err
}

// canDecrypt reports whether a packet was encrypted with one of the keys. Without keys, every packet passes.
func (k *keyring) canDecrypt(packet []byte, label string) bool {
	return k.ring == nil || slices.ContainsFunc(k.ring.GetKeys(), func(key []byte) bool {
		return decrypts(key, packet, label)
	})
}

// Reload rereads the key file. On failure, the previous keys stay in use. Calling it is optional, because changes are
// detected within two seconds.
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
	if err := c.keyring.deriveCredentials(keys, c.opt.Label); err != nil {
		return err
	}
	c.log.Info("cluster keys reloaded", zap.Int("keys", len(keys)))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.keyring.keys = keys
	c.publishState(time.Now())
	return nil
}

// reloadKeysIfChanged reloads the key file if it has changed. A missing file is ignored, because it may be being
// replaced.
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
		c.log.Warn("cannot reload the cluster keys; keeping the previous ones", zap.Error(err))
	}
}

// encryptionVersion is memberlist's packet format: a version byte, a nonce, and AES-GCM with the label as additional
// data.
const encryptionVersion = 1

// decrypts reports whether a packet was encrypted with key. memberlist does not export its own function for this.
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
