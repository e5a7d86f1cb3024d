package srtconn

import (
	"bytes"
	"errors"
	"time"

	"github.com/datarhei/gosrt/crypto"
	"github.com/datarhei/gosrt/packet"
)

// keyInterval is how often a new key is announced until the peer confirms it. It is also the shortest time between two
// announcements that a receiver unwraps, since each takes a millisecond.
const keyInterval = 100 * time.Millisecond

// A keyring holds the even and the odd key of a connection (§6). A nil keyring means no encryption.
type keyring struct {
	passphrase string
	size       int // of a key, in bytes
	// byParity has a separate cipher for each announcement, because crypto.Crypto takes over the salt even from one
	// that it then rejects.
	byParity  [packet.EvenAndOddKey]crypto.Crypto
	message   []byte    // the announcement that was unwrapped last, or that awaits its confirmation
	messageAt time.Time // when one was last unwrapped or sent

	active packet.PacketEncryption // the key of a sender
	used   int                     // packets that it has encrypted
}

// newKeyring returns a random key, and its announcement for the handshake.
func newKeyring(passphrase string, size int) (*keyring, *packet.CIFKeyMaterialExtension, error) {
	cipher, err := crypto.New(size)
	if err != nil {
		return nil, nil, err
	}
	k := &keyring{passphrase: passphrase, size: size, active: packet.EvenKeyEncrypted}
	k.byParity[k.active] = cipher
	km := &packet.CIFKeyMaterialExtension{}
	return k, km, cipher.MarshalKM(km, passphrase, k.active)
}

// openKeyring returns the keys that a caller's handshake announces.
func openKeyring(passphrase string, km *packet.CIFKeyMaterialExtension) (*keyring, error) {
	k := &keyring{passphrase: passphrase, size: int(km.KLen), active: packet.EvenKeyEncrypted}
	if km.KeyBasedEncryption == packet.OddKeyEncrypted {
		k.active = packet.OddKeyEncrypted
	}
	return k, k.unwrap(km)
}

// cipherAESCTR is the only cipher of package crypto (§3.2.2).
const cipherAESCTR = 2

func (k *keyring) unwrap(km *packet.CIFKeyMaterialExtension) error {
	cipher, err := crypto.New(int(km.KLen))
	if err != nil || km.Cipher != cipherAESCTR {
		return errors.New("unsupported cipher")
	}
	if err := cipher.UnmarshalKM(km, k.passphrase); err != nil {
		return err
	}
	for _, key := range []packet.PacketEncryption{packet.EvenKeyEncrypted, packet.OddKeyEncrypted} {
		if km.KeyBasedEncryption&key != 0 {
			k.byParity[key] = cipher
		}
	}
	return nil
}

// learn takes the keys of a sender's announcement, and reports whether to confirm it.
func (k *keyring) learn(message []byte, now time.Time) bool {
	if k.message != nil && bytes.Equal(message, k.message) {
		return true
	}
	var km packet.CIFKeyMaterialExtension
	if km.Unmarshal(message) != nil || now.Sub(k.messageAt) < keyInterval {
		return false
	}
	if k.messageAt = now; k.unwrap(&km) != nil {
		return false
	}
	k.message = bytes.Clone(message)
	return true
}

// decrypt decrypts a data packet in place. It returns false unless the packet is encrypted as agreed.
func (k *keyring) decrypt(p packet.Packet) bool {
	key := p.Header().KeyBaseEncryptionFlag
	if k == nil {
		return key == packet.UnencryptedPacket
	}
	return key != packet.EvenAndOddKey && k.byParity[key] != nil &&
		k.byParity[key].EncryptOrDecryptPayload(p.Data(), key, p.Header().PacketSequenceNumber.Val()) == nil
}

// encrypt encrypts a payload in place, and returns which key it has used.
func (k *keyring) encrypt(payload []byte, seq uint32) packet.PacketEncryption {
	if k == nil {
		return packet.UnencryptedPacket
	}
	k.used++
	must(k.byParity[k.active].EncryptOrDecryptPayload(payload, k.active, seq))
	return k.active
}

// announcement returns the message with a sender's next key if it is due, or nil.
func (k *keyring) announcement(lifetime int, now time.Time) []byte {
	if k == nil || k.used < lifetime || now.Sub(k.messageAt) < keyInterval {
		return nil
	}
	if k.messageAt = now; k.message == nil {
		cipher, next := k.byParity[k.active], k.active.Opposite()
		var km packet.CIFKeyMaterialExtension
		must(errors.Join(cipher.GenerateSEK(next), cipher.MarshalKM(&km, k.passphrase, packet.EvenAndOddKey)))
		k.byParity[next], k.message = cipher, encode(&km)
	}
	return k.message
}

// confirm switches to the next key, if the peer has echoed its announcement.
func (k *keyring) confirm(message []byte) {
	if k != nil && k.message != nil && bytes.Equal(message, k.message) {
		k.active, k.used, k.message = k.active.Opposite(), 0, nil
	}
}

// must is for calls that fail only for an invalid key size or parity. The panic ends the connection, which must not go
// on in the clear.
func must(err error) {
	if err != nil {
		panic("BUG: " + err.Error())
	}
}
