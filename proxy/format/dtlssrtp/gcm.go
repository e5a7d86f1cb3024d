package dtlssrtp

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/subtle"
	"encoding/binary"
)

// A gcmSealer encrypts RTP with AES-GCM (RFC 7714 §8). Unlike pion/srtp, it reads the payload where all viewers share
// it, parses no header, and looks up no state by SSRC.
type gcmSealer struct {
	aead  cipher.AEAD
	salt  [12]byte
	nonce [12]byte // a field, because an argument of aead escapes to the heap
}

// newGCMSealer derives the session key and salt (RFC 3711 §4.3).
func newGCMSealer(masterKey, masterSalt []byte) (s gcmSealer, err error) {
	master, err := aes.NewCipher(masterKey)
	if err != nil {
		return s, err
	}
	derive := func(label byte) []byte {
		b := make([]byte, aes.BlockSize)
		copy(b, masterSalt)
		b[7] ^= label
		master.Encrypt(b, b)
		return b
	}
	const keyLabel, saltLabel = 0, 2
	block, err := aes.NewCipher(derive(keyLabel))
	if err != nil {
		return s, err
	}
	copy(s.salt[:], derive(saltLabel))
	s.aead, err = cipher.NewGCM(block)
	return s, err
}

// seal appends the encrypted payload and the tag to header.
func (s *gcmSealer) seal(header, payload []byte, index int64) []byte {
	binary.BigEndian.PutUint64(s.nonce[4:], uint64(index))
	s.nonce[0], s.nonce[1] = 0, 0
	copy(s.nonce[2:6], header[8:12]) // the SSRC
	subtle.XORBytes(s.nonce[:], s.nonce[:], s.salt[:])
	return s.aead.Seal(header, s.nonce[:], payload, header)
}
