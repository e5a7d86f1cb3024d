package codec

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"weir/proxy/format/rtp"
)

// H264Fmtp returns the SDP format parameters for H.264 (RFC 6184 §8.1). profileLevel is the three bytes after the NAL
// unit header of the SPS. It and sets may be empty.
func H264Fmtp(profileLevel []byte, sets [][]byte) string {
	fmtp := "packetization-mode=1"
	if len(profileLevel) > 0 {
		fmtp += fmt.Sprintf(";profile-level-id=%X", profileLevel)
	}
	if sprop := joinBase64(sets); sprop != "" {
		fmtp += ";sprop-parameter-sets=" + sprop
	}
	return fmtp
}

// H265Fmtp returns the SDP format parameters for H.265 (RFC 7798 §7.1).
func H265Fmtp(sets [][]byte) string {
	const vpsType = 32 // the SPS and the PPS follow
	var params []string
	for i, name := range []string{"sprop-vps=", "sprop-sps=", "sprop-pps="} {
		isOther := func(nal []byte) bool { return len(nal) == 0 || NALType(rtp.H265, nal[0]) != byte(vpsType+i) }
		if sprop := joinBase64(slices.DeleteFunc(slices.Clone(sets), isOther)); sprop != "" {
			params = append(params, name+sprop)
		}
	}
	return strings.Join(params, ";")
}

func joinBase64(sets [][]byte) string {
	var encoded []string
	for _, nal := range sets {
		if len(nal) > 0 {
			encoded = append(encoded, base64.StdEncoding.EncodeToString(nal))
		}
	}
	return strings.Join(encoded, ",")
}

// AACFmtp returns the SDP format parameters for AAC-hbr with the given AudioSpecificConfig (RFC 3640 §3.3.6).
func AACFmtp(config []byte) string {
	const params = "streamtype=5;profile-level-id=1;mode=AAC-hbr;sizelength=13;indexlength=3;indexdeltalength=3"
	return fmt.Sprintf("%s;config=%x", params, config)
}

// FmtpValue returns the value of one of the format parameters, or "".
func FmtpValue(fmtp, name string) string {
	for p := range strings.SplitSeq(fmtp, ";") {
		if key, value, _ := strings.Cut(strings.TrimSpace(p), "="); strings.EqualFold(key, name) {
			return value
		}
	}
	return ""
}
