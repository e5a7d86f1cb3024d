package cluster

import (
	"crypto/aes"
	"crypto/cipher"
)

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
