package hlssource

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"weir/proxy/format/playlist"
	"weir/splitter/internal/live"
)

// A cachedAESKey is the last AES key that was downloaded.
type cachedAESKey struct {
	uri string
	key []byte
}

// drmSystems names DRM systems by their KEYFORMAT.
var drmSystems = map[string]string{
	"com.apple.streamingkeydelivery":                "FairPlay",
	"com.microsoft.playready":                       "PlayReady",
	"urn:uuid:9a04f079-9840-4286-ab92-e65be0885f95": "PlayReady",
	"urn:uuid:edef8ba9-79d6-4ace-a3c8-27dcd51d21ed": "Widevine",
}

// clearKey returns the AES-128 key without DRM among keys, or nil if there is no encryption.
func clearKey(keys []playlist.EncryptionKey) (*playlist.EncryptionKey, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	open := func(k playlist.EncryptionKey) bool { return k.Method == "AES-128" && k.Format == "identity" }
	if i := slices.IndexFunc(keys, open); i >= 0 {
		return &keys[i], nil
	}
	var names []string
	for _, k := range keys {
		name := k.Method
		if system := drmSystems[strings.ToLower(k.Format)]; system != "" {
			name += " for " + system
		} else if k.Format != "identity" {
			name += " for " + k.Format
		}
		names = append(names, name)
	}
	return nil, live.BadSourcef("the playlist is encrypted with %.200s: only AES-128 without DRM can be played",
		strings.Join(names, ", "))
}

// decrypt decrypts the next segment or its init section in place (RFC 8216 §5.2).
func (l *playlistFollower) decrypt(ctx context.Context, b []byte, by *playlist.EncryptionKey) ([]byte, error) {
	if l.keyCache.uri != by.URI || l.keyCache.key == nil {
		key, err := l.fetch(ctx, playlist.Range{URI: by.URI}, maxKeyBytes, nil)
		if err != nil {
			return nil, fmt.Errorf("the playlist's key: %w", err)
		}
		l.keyCache = cachedAESKey{by.URI, key}
	}
	if len(l.keyCache.key) != 16 {
		size := len(l.keyCache.key)
		l.keyCache = cachedAESKey{}
		return nil, live.BadSourcef(
			"the key of the playlist has %d bytes, not 16; the key server may require a login", size)
	}
	block, err := aes.NewCipher(l.keyCache.key)
	if err != nil {
		return nil, err
	}
	const size = aes.BlockSize
	if len(b) == 0 || len(b)%size != 0 {
		return nil,
			live.BadSourcef("an encrypted segment has %d bytes, which is not a multiple of the AES block size", len(b))
	}
	cipher.NewCBCDecrypter(block, parseIV(by.IV, l.next)).CryptBlocks(b, b)
	// Check all padding bytes, as browsers do. With only the last one, a wrong key would pass for one segment in 16.
	padding := int(b[len(b)-1])
	if padding == 0 || padding > size || bytes.Count(b[len(b)-padding:], b[len(b)-1:]) != padding {
		l.keyCache = cachedAESKey{} // the key may have been rotated
		return nil, live.BadSourcef("a segment cannot be decrypted with its key")
	}
	return b[:len(b)-padding], nil
}

// parseIV returns the IV attribute, or the media sequence number if there is none.
func parseIV(rec string, number uint64) []byte {
	v := make([]byte, aes.BlockSize)
	digits := strings.TrimPrefix(strings.ToLower(rec), "0x")
	if n := 2 * len(v); len(digits) > 0 && len(digits) <= n {
		if b, err := hex.DecodeString(strings.Repeat("0", n-len(digits)) + digits); err == nil {
			return b
		}
	}
	binary.BigEndian.PutUint64(v[8:], number)
	return v
}
