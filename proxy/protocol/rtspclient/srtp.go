package rtspclient

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/bluenviron/gortsplib/v4/pkg/mikey"
	pion "github.com/pion/rtp"
	"github.com/pion/srtp/v3"

	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
)

// Lengths of the SRTP master key and salt for AES-CM (RFC 3711 §8.2).
const (
	keyLen  = 16
	saltLen = 14
)

// An srtpCipher holds the SRTP keys of a track (RFC 3711). Client and server exchange them by MIKEY over RTSPS (RFC
// 3830, RFC 7826 §C.1.4.1), or the server offers one in a=crypto (RFC 4568). decryptRTP, decryptRTCP and encryptRTCP
// may run concurrently, each on one goroutine.
type srtpCipher struct {
	// allowsPlain is set from the offer of a=crypto until a packet authenticates. Some cameras offer a key, and then
	// send plain media.
	allowsPlain atomic.Bool

	ssrc            uint32
	key             []byte
	in, inRTCP, out *srtp.Context
	header          pion.Header // reused for each RTP packet
	rtpBuf          []byte
	rtcpBuf         []byte // reused for each RTCP packet
}

func newCipher(ssrc uint32) (*srtpCipher, error) {
	c := &srtpCipher{ssrc: ssrc, key: make([]byte, keyLen+saltLen)}
	rand.Read(c.key) //nolint:errcheck // never fails
	var err error
	c.out, err = newSRTPContext(c.key)
	return c, err
}

func newSRTPContext(key []byte) (*srtp.Context, error) {
	return srtp.CreateContext(key[:keyLen], key[keyLen:], srtp.ProtectionProfileAes128CmHmacSha1_80)
}

// cryptoSuites are the supported suites of a=crypto (RFC 4568 §6.2).
var cryptoSuites = map[string]srtp.ProtectionProfile{
	"AES_CM_128_HMAC_SHA1_80": srtp.ProtectionProfileAes128CmHmacSha1_80,
	"AES_CM_128_HMAC_SHA1_32": srtp.ProtectionProfileAes128CmHmacSha1_32,
}

// offeredCipher returns the cipher for a track's a=crypto attribute, such as "1 AES_CM_128_HMAC_SHA1_80
// inline:KEY|2^31". It returns nil if the track has no usable one. ssrc is the client's.
func offeredCipher(t *track, ssrc uint32) *srtpCipher {
	fields := strings.Fields(t.media.Attribute("crypto"))
	if len(fields) < 3 {
		return nil
	}
	profile, isSupported := cryptoSuites[fields[1]]
	encoded, _, _ := strings.Cut(strings.TrimPrefix(fields[2], "inline:"), "|")
	key, err := base64.StdEncoding.DecodeString(encoded)
	if !isSupported || err != nil || len(key) != keyLen+saltLen {
		return nil
	}
	c := &srtpCipher{}
	for _, context := range []**srtp.Context{&c.in, &c.inRTCP, &c.out} {
		*context, err = srtp.CreateContext(key[:keyLen], key[keyLen:], profile)
		if err != nil {
			return nil
		}
	}
	// Tracks may have the same key, and their reports have the same SSRC. Each of the at most 32 tracks therefore gets
	// its own range of the 31-bit SRTCP index, so that no keystream is used twice (RFC 3711 §9.1).
	c.out.SetIndex(ssrc, uint32(t.index)<<26)
	c.allowsPlain.Store(true)
	return c
}

// srtpPolicy selects AES-CM with 128-bit keys and HMAC-SHA1 with 80-bit tags, for both RTP and RTCP (RFC 3830 §6.10.1).
var srtpPolicy = []mikey.PayloadSPPolicyParam{
	{Type: mikey.PayloadSPPolicyParamTypeEncrAlg, Value: []byte{1}},
	{Type: mikey.PayloadSPPolicyParamTypeSessionEncrKeyLen, Value: []byte{keyLen}},
	{Type: mikey.PayloadSPPolicyParamTypeAuthAlg, Value: []byte{1}},
	{Type: mikey.PayloadSPPolicyParamTypeSessionAuthKeyLen, Value: []byte{10}},
	{Type: mikey.PayloadSPPolicyParamTypeSRTPEncrOffOn, Value: []byte{1}},
	{Type: mikey.PayloadSPPolicyParamTypeSRTCPEncrOffOn, Value: []byte{1}},
	{Type: mikey.PayloadSPPolicyParamTypeSRTPAuthOffOn, Value: []byte{1}},
}

// offer returns the KeyMgmt header that carries the client's key.
func (c *srtpCipher) offer(url string) string {
	var id [4]byte
	nonce := make([]byte, 16)
	rand.Read(id[:]) //nolint:errcheck // never fails
	rand.Read(nonce) //nolint:errcheck // never fails
	m := mikey.Message{
		Header: mikey.Header{
			Version: 1, CSBID: binary.BigEndian.Uint32(id[:]), CSIDMapInfo: []mikey.SRTPIDEntry{{SSRC: c.ssrc}},
		},
		Payloads: []mikey.Payload{
			&mikey.PayloadT{TSValue: rtp.NTP(time.Now())},
			&mikey.PayloadRAND{Data: nonce},
			&mikey.PayloadSP{PolicyParams: srtpPolicy},
			&mikey.PayloadKEMAC{SubPayloads: []*mikey.SubPayloadKeyData{{Type: mikey.SubPayloadKeyDataKeyTypeTEK,
				KeyData: c.key}}},
		},
	}
	b, err := m.Marshal()
	if err != nil {
		return "" // unreachable: all lengths are fixed
	}
	return fmt.Sprintf(`prot=mikey;uri="%s";data="%s"`, url, base64.StdEncoding.EncodeToString(b))
}

// accept reads the server's key from the KeyMgmt header of the SETUP response, or else from the first non-empty
// a=key-mgmt value.
func (c *srtpCipher) accept(header string, descriptions ...string) error {
	data := ""
	for k, v := range wire.Params(header) {
		if k == "data" {
			data = v
		}
	}
	for _, d := range descriptions {
		if _, v, ok := strings.Cut(d, " "); data == "" && ok {
			data = strings.TrimSpace(v)
		}
	}
	b, err := base64.StdEncoding.DecodeString(data)
	if err != nil || len(b) == 0 {
		return errors.New("the server sent no SRTP key")
	}
	var m mikey.Message
	if err := m.Unmarshal(b); err != nil {
		return fmt.Errorf("parse SRTP key: %w", err)
	}
	return c.useKey(&m)
}

func (c *srtpCipher) useKey(m *mikey.Message) (err error) {
	for _, p := range m.Payloads {
		k, ok := p.(*mikey.PayloadKEMAC)
		if !ok || len(k.SubPayloads) == 0 || len(k.SubPayloads[0].KeyData) != keyLen+saltLen {
			continue
		}
		if c.in, err = newSRTPContext(k.SubPayloads[0].KeyData); err != nil {
			return err
		}
		c.inRTCP = c.in // MIKEY needs TLS, where one goroutine reads both
		for _, e := range m.Header.CSIDMapInfo {
			c.in.SetROC(e.SSRC, e.ROC)
		}
		return nil
	}
	return errors.New("unsupported SRTP key type")
}

// decryptRTP returns the decrypted packet, which is valid until the next call. If pkt does not authenticate, it returns
// pkt itself while plain media is allowed, and otherwise nil.
func (c *srtpCipher) decryptRTP(pkt []byte) []byte {
	plain, err := c.in.DecryptRTP(c.rtpBuf[:0], pkt, &c.header)
	switch {
	case err == nil:
		c.rtpBuf = plain
		c.allowsPlain.Store(false)
		return plain
	case c.allowsPlain.Load():
		return pkt
	}
	return nil
}

// decryptRTCP is like decryptRTP, for RTCP.
func (c *srtpCipher) decryptRTCP(pkt []byte) []byte {
	plain, err := c.inRTCP.DecryptRTCP(c.rtcpBuf[:0], pkt, nil)
	switch {
	case err == nil:
		c.rtcpBuf = plain
		c.allowsPlain.Store(false)
		return plain
	case c.allowsPlain.Load() && !hasTrailer(pkt):
		return pkt
	}
	return nil
}

// hasTrailer reports whether more bytes follow a compound RTCP packet, as in SRTCP. With the 32-bit suite, ffmpeg also
// shortens the tag of SRTCP, against RFC 4568 §6.2.2, and its first report precedes the media.
func hasTrailer(pkt []byte) bool {
	rest := len(pkt)
	for p := range rtp.RTCPPackets(pkt) {
		rest -= len(p)
	}
	return rest > 0
}

// encryptRTCP encrypts the RTCP packet that follows the first headerLen bytes of b, and keeps those bytes. While plain
// media is allowed, it returns b unchanged.
func (c *srtpCipher) encryptRTCP(b []byte, headerLen int) ([]byte, error) {
	if c.allowsPlain.Load() {
		return b, nil
	}
	sealed, err := c.out.EncryptRTCP(nil, b[headerLen:], nil)
	return append(b[:headerLen], sealed...), err
}
