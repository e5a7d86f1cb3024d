package sdp

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// Compatible reports whether viewers that received SDP a can continue with a stream described by b. The tracks must
// have the same order, codecs, clock rates and payload layouts. Payload type numbers may differ; see MapPayloadTypes.
// Unless strict is set, parameter sets and other fmtp parameters may differ too, because they can be repeated in band.
func Compatible(a, b *Session, strict bool) bool {
	return slices.EqualFunc(a.Media, b.Media, func(x, y Media) bool {
		return x.Type == y.Type && x.BackChannel == y.BackChannel && x.Encrypted() == y.Encrypted() &&
			x.hasSameCodec(&y.Format) &&
			maps.Equal(fmtpParams(x.Fmtp, layoutParams), fmtpParams(y.Fmtp, layoutParams)) &&
			(!strict || maps.Equal(fmtpParams(x.Fmtp, nil), fmtpParams(y.Fmtp, nil)))
	})
}

// hasSameCodec reports whether two formats have the same encoding, clock rate and channel count.
func (f *Format) hasSameCodec(o *Format) bool {
	return strings.EqualFold(f.Encoding, o.Encoding) && f.ClockRate == o.ClockRate &&
		cmp.Or(f.Channels, "1") == cmp.Or(o.Channels, "1")
}

// layoutParams are the fmtp parameters that affect how payloads are depacketized.
var layoutParams = []string{"packetization-mode", "mode", "config", "sizelength", "indexlength", "indexdeltalength"}

// noSBR is the explicit "no SBR" signal that only some AAC encoders append to the AudioSpecificConfig: the sync word
// 0x2b7, object type 5 and sbrPresentFlag 0 (ISO 14496-3 §1.6.5.2).
const noSBR = "56e500"

// fmtpParams returns the parameters of an fmtp line by lowercase name. If only is not nil, it returns only those.
func fmtpParams(fmtp string, only []string) map[string]string {
	all := map[string]string{}
	for p := range strings.SplitSeq(fmtp, ";") {
		name, v, _ := strings.Cut(strings.TrimSpace(p), "=")
		name = strings.ToLower(name)
		if slices.Contains(layoutParams, name) {
			v = strings.ToLower(v)
		}
		if name == "config" {
			v = strings.TrimSuffix(v, noSBR)
		}
		if name != "" && (only == nil || slices.Contains(only, name)) {
			all[name] = v
		}
	}
	return all
}

// A PayloadTypeMap maps the RTP payload types of a track to those of another SDP.
type PayloadTypeMap [128]uint8

// unmapped marks a payload type that the other SDP lacks.
const unmapped = 0xff

// Lookup returns the other SDP's number for a payload type from 0 to 127. It returns false if that SDP lacks the
// format, in which case receivers cannot use the packet.
func (t *PayloadTypeMap) Lookup(payloadType uint8) (uint8, bool) {
	n := t[payloadType&0x7f]
	return n, n != unmapped
}

// MapPayloadTypes maps the payload types of actual, the track that the source sends, to those of announced, the track
// in the viewers' SDP. It returns nil if no number changes. The tracks must be Compatible.
func MapPayloadTypes(announced, actual *Media) *PayloadTypeMap {
	t, isIdentity := &PayloadTypeMap{}, true
	for i := range t {
		t[i] = uint8(i) // payload types that actual does not list pass unchanged
	}
	left := announced.formats()
	for _, f := range actual.formats() {
		t[f.PayloadType] = unmapped
		if i := slices.IndexFunc(left, func(o Format) bool { return f.hasSameCodec(&o) }); i >= 0 {
			t[f.PayloadType] = uint8(left[i].PayloadType)
			left = slices.Delete(left, i, i+1)
		}
		isIdentity = isIdentity && int(t[f.PayloadType]) == f.PayloadType
	}
	if isIdentity {
		return nil
	}
	return t
}

// formats returns all formats of the track.
func (m *Media) formats() []Format { return append([]Format{m.Format}, m.others...) }

// repairFormats are the encodings for retransmission and FEC (RFC 4588, RFC 5109, RFC 8627).
var repairFormats = []string{"rtx", "ulpfec", "flexfec", "flexfec-03", "parityfec", "1d-interleaved-parityfec"}

// CarriesMedia reports whether the track lists payloadType, and it is not a retransmission or FEC format.
func (m *Media) CarriesMedia(payloadType uint8) bool {
	return slices.ContainsFunc(m.formats(), func(f Format) bool {
		return f.PayloadType == int(payloadType) && !slices.Contains(repairFormats, strings.ToLower(f.Encoding))
	})
}
