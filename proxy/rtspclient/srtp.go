package rtspclient

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/bluenviron/gortsplib/v4/pkg/mikey"
	pion "github.com/pion/rtp"
	"github.com/pion/srtp/v3"

	"weir/proxy/rtp"
	"weir/proxy/wire"
)

// Lengths of the SRTP master key and salt for AES-CM (RFC 3711 §8.2).
const (
	keyLen  = 16
	saltLen = 14
)

// An srtpCipher holds the SRTP keys of a track (RFC 3711), which client and server exchange by MIKEY over RTSPS (RFC
// 3830, RFC 7826 §C.1.4.1). Decryption and encryption share no state, and may run concurrently.
type srtpCipher struct {
	ssrc    uint32
	key     []byte
	in, out *srtp.Context
	header  pion.Header // reused for each RTP packet
	rtpBuf  []byte
	rtcpBuf []byte // reused for each RTCP packet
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
		for _, e := range m.Header.CSIDMapInfo {
			c.in.SetROC(e.SSRC, e.ROC)
		}
		return nil
	}
	return errors.New("unsupported SRTP key type")
}

// decryptRTP returns the decrypted packet, or nil on failure. The result is valid until the next call.
func (c *srtpCipher) decryptRTP(pkt []byte) []byte {
	if _, err := c.header.Unmarshal(pkt); err != nil {
		return nil
	}
	var err error
	if c.rtpBuf, err = c.in.DecryptRTP(c.rtpBuf[:0], pkt, &c.header); err != nil {
		return nil
	}
	return c.rtpBuf
}

// decryptRTCP is like decryptRTP, for RTCP.
func (c *srtpCipher) decryptRTCP(pkt []byte) []byte {
	var err error
	if c.rtcpBuf, err = c.in.DecryptRTCP(c.rtcpBuf[:0], pkt, nil); err != nil {
		return nil
	}
	return c.rtcpBuf
}

// encryptRTCP encrypts the RTCP packet that follows the first headerLen bytes of b, and keeps those bytes.
func (c *srtpCipher) encryptRTCP(b []byte, headerLen int) ([]byte, error) {
	sealed, err := c.out.EncryptRTCP(nil, b[headerLen:], nil)
	return append(b[:headerLen], sealed...), err
}
