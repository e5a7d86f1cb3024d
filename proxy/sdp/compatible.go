package sdp

import (
	"maps"
	"slices"
	"strings"
)

// Same reports whether viewers of one description can go on with the other: the same
// tracks in the same order, with the same codecs, clocks and layouts. Payload types may
// have other numbers (Translate). Parameter sets, and what else says how pictures are
// made, may differ, for they can be repeated in band; not if strict.
func Compatible(a, b *Session, strict bool) bool {
	return slices.EqualFunc(a.Media, b.Media, func(x, y Media) bool {
		return x.Type == y.Type && x.BackChannel == y.BackChannel && x.Encrypted() == y.Encrypted() && x.hasSameCodec(&y.Format) &&
			maps.Equal(fmtpParams(x.Fmtp, layoutParams), fmtpParams(y.Fmtp, layoutParams)) &&
			(!strict || maps.Equal(fmtpParams(x.Fmtp, nil), fmtpParams(y.Fmtp, nil)))
	})
}

// alike reports whether two payload types are of the same codec and clock.
func (f *Format) hasSameCodec(o *Format) bool {
	channels := func(f *Format) string {
		if f.Channels == "" {
			return "1"
		}
		return f.Channels
	}
	return strings.EqualFold(f.Encoding, o.Encoding) && f.ClockRate == o.ClockRate && channels(f) == channels(o)
}

// layout is the parameters that change how payloads are read.
var layoutParams = []string{"packetization-mode", "mode", "config", "sizelength", "indexlength", "indexdeltalength"}

// parameters are those of a fmtp, by their names in lower case; all, or only some.
func fmtpParams(fmtp string, only []string) map[string]string {
	all := map[string]string{}
	for p := range strings.SplitSeq(fmtp, ";") {
		name, v, _ := strings.Cut(strings.TrimSpace(p), "=")
		name = strings.ToLower(name)
		if slices.Contains(layoutParams, name) {
			v = strings.ToLower(v)
		}
		if name != "" && (only == nil || slices.Contains(only, name)) {
			all[name] = v
		}
	}
	return all
}

// Types are the payload types of a track as another description numbers them.
type PayloadTypeMap [128]uint8

// untold stands for a payload type that the other description does not have.
const unmapped = 0xff

// Of returns the number of a payload type (0 to 127) in the other description; false if
// it has none, and its readers know nothing of such packets.
func (t *PayloadTypeMap) Lookup(payloadType uint8) (uint8, bool) {
	n := t[payloadType&0x7f]
	return n, n != unmapped
}

// Translate returns how readers who were told of a track are to have the payload types
// of what has; nil: as they are. The two are the same by Same.
func MapPayloadTypes(announced, actual *Media) *PayloadTypeMap {
	t, isIdentity := &PayloadTypeMap{}, true
	for i := range t {
		t[i] = uint8(i) // what no description names is nothing that it could speak of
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

// formats are all payload types.
func (m *Media) formats() []Format { return append([]Format{m.Format}, m.others...) }

// repairs are formats that only make good what is missing of another one (RFC 4588, RFC 5109, RFC 8627).
var repairFormats = []string{"rtx", "ulpfec", "flexfec", "flexfec-03", "parityfec", "1d-interleaved-parityfec"}

// Carries reports whether a payload type is one that the medium names, and brings media by itself.
func (m *Media) CarriesMedia(payloadType uint8) bool {
	return slices.ContainsFunc(m.formats(), func(f Format) bool {
		return f.PayloadType == int(payloadType) && !slices.Contains(repairFormats, strings.ToLower(f.Encoding))
	})
}
