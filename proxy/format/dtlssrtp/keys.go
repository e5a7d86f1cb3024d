package dtlssrtp

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/pion/dtls/v3"
	"github.com/pion/rtp"
	"github.com/pion/srtp/v3"
)

// Overhead is the most bytes that Keys.Encrypt adds to a packet.
const Overhead = 20

const (
	// replayWindow is how many packets late a retransmission may be.
	replayWindow = 2048
	// maxSources bounds the SSRCs of a peer, since each has state of its own.
	maxSources = 8
)

// Keys protect the RTP and RTCP packets of a connection (RFC 3711, RFC 7714). They are not safe for concurrent use.
type Keys struct {
	gcm     gcmSealer // zero with AES-CM
	in, out *srtp.Context
	sources []uint32   // SSRCs of authentic packets
	header  rtp.Header // reused, to save an allocation per packet
}

func newKeys(state *dtls.State, profile dtls.SRTPProtectionProfile, isClient bool) (*Keys, error) {
	cfg := srtp.Config{Profile: srtp.ProtectionProfile(profile)}
	if err := cfg.ExtractSessionKeysFromDTLS(state, isClient); err != nil {
		return nil, err
	}
	in, errIn := srtp.CreateContext(cfg.Keys.RemoteMasterKey, cfg.Keys.RemoteMasterSalt, cfg.Profile,
		srtp.SRTPReplayProtection(replayWindow), srtp.SRTCPReplayProtection(64))
	out, errOut := srtp.CreateContext(cfg.Keys.LocalMasterKey, cfg.Keys.LocalMasterSalt, cfg.Profile)
	k, errGCM := &Keys{in: in, out: out}, error(nil)
	if profile == dtls.SRTP_AEAD_AES_128_GCM {
		k.gcm, errGCM = newGCMSealer(cfg.Keys.LocalMasterKey, cfg.Keys.LocalMasterSalt)
	}
	return k, errors.Join(errIn, errOut, errGCM)
}

// EncryptRTP is like Encrypt for a packet in two parts, and cheaper. It appends to header, and leaves payload as it is.
// index is the sequence number, extended by the times that it has wrapped around (RFC 3711 §3.3.1).
func (k *Keys) EncryptRTP(header, payload []byte, index int64) []byte {
	if k.gcm.aead == nil {
		return k.Encrypt(append(header, payload...))
	}
	return k.gcm.seal(header, payload, index)
}

// Encrypt encrypts an RTP or RTCP packet, in place if it has a spare capacity of Overhead. It returns nil if the packet
// is malformed, or the keys are used up.
//
// An RTP packet may be encrypted again only if it is identical, header included, and fewer than 2^15 packets old.
// Two different packets with the same SSRC and number would reveal the authentication key of GCM.
func (k *Keys) Encrypt(pkt []byte) (encrypted []byte) {
	var err error
	if pkt[1] >= 192 && pkt[1] < 224 {
		encrypted, err = k.out.EncryptRTCP(nil, pkt, nil)
	} else {
		encrypted, err = k.out.EncryptRTP(pkt, pkt, &k.header)
	}
	if err != nil {
		return nil
	}
	return encrypted
}

// Decrypt decrypts an RTP or RTCP packet into buf, which may be nil. It returns nil for a forged or replayed packet.
func (k *Keys) Decrypt(buf, pkt []byte) (plain []byte) {
	var err error
	var ssrc uint32
	kind := KindOf(pkt)
	switch kind {
	case RTP:
		ssrc = binary.BigEndian.Uint32(pkt[8:])
	case RTCP:
		ssrc = binary.BigEndian.Uint32(pkt[4:])
	default:
		return nil
	}
	isNew := !slices.Contains(k.sources, ssrc)
	switch {
	case isNew && len(k.sources) == maxSources:
		return nil
	case kind == RTP:
		plain, err = k.in.DecryptRTP(buf, pkt, &k.header)
	default:
		plain, err = k.in.DecryptRTCP(buf, pkt, nil)
	}
	if err != nil {
		return nil
	}
	if isNew {
		k.sources = append(k.sources, ssrc)
	}
	return plain
}
