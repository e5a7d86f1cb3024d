package dtlssrtp

import (
	"bytes"
	"crypto/sha256"
	"encoding/gob"

	"github.com/pion/dtls/v3"
	"github.com/pion/dtls/v3/pkg/crypto/ciphersuite"
	"github.com/pion/dtls/v3/pkg/crypto/prf"
	"github.com/pion/dtls/v3/pkg/protocol"
	"github.com/pion/dtls/v3/pkg/protocol/alert"
	"github.com/pion/dtls/v3/pkg/protocol/recordlayer"
)

// An alertReader authenticates the alerts of an established connection. It is not safe for concurrent use.
type alertReader struct {
	state    *dtls.State
	isClient bool
	cipher   *ciphersuite.GCM // nil until the first alert, which saves 3 KB
}

// isFinal decrypts a record in place, and reports whether it is close_notify or a fatal alert.
func (r *alertReader) isFinal(record []byte) bool {
	var err error
	if r.cipher == nil {
		if r.cipher, err = newRecordCipher(r.state, r.isClient); err != nil {
			return false
		}
	}
	var a alert.Alert
	plain, err := r.cipher.Decrypt(recordlayer.Header{}, record)
	return err == nil && a.Unmarshal(plain[recordlayer.FixedHeaderSize:]) == nil &&
		(a.Level == alert.Fatal || a.Description == alert.CloseNotify)
}

// newRecordCipher returns the cipher of a connection that uses AES-128-GCM with SHA-256 (RFC 5246 §6.3, RFC 5288).
func newRecordCipher(state *dtls.State, isClient bool) (*ciphersuite.GCM, error) {
	var secrets struct { // pion/dtls exposes them only in its serialized state
		LocalRandom, RemoteRandom [32]byte
		MasterSecret              []byte
	}
	serialized, err := state.MarshalBinary()
	if err == nil {
		err = gob.NewDecoder(bytes.NewReader(serialized)).Decode(&secrets)
	}
	if err != nil {
		return nil, err
	}
	client, server := secrets.RemoteRandom[:], secrets.LocalRandom[:]
	if isClient {
		client, server = server, client
	}
	const macLen, keyLen, ivLen = 0, 16, 4
	k, err := prf.GenerateEncryptionKeys(secrets.MasterSecret, client, server, macLen, keyLen, ivLen, sha256.New)
	switch {
	case err != nil:
		return nil, err
	case isClient:
		return ciphersuite.NewGCM(k.ClientWriteKey, k.ClientWriteIV, k.ServerWriteKey, k.ServerWriteIV)
	}
	return ciphersuite.NewGCM(k.ServerWriteKey, k.ServerWriteIV, k.ClientWriteKey, k.ClientWriteIV)
}

// isEncrypted reports whether a record has the given type, and follows its sender's ChangeCipherSpec.
func isEncrypted(record []byte, kind protocol.ContentType) bool {
	var h recordlayer.Header
	return h.Unmarshal(record) == nil && h.ContentType == kind && h.Epoch == 1
}
