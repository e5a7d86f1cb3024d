package mpegts

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// Values of stream_type.
const (
	unlabeledStreamType = 0 // reserved; here, private data that may be audio
	metadataStreamType  = 0x15
	dtsHDStreamType     = 0x85
	scte35StreamType    = 0x86
)

// Descriptor tags (§2.6.1, ETSI EN 300 468 §6.1, ATSC A/52 annexes A and G, ATSC A/65 §6.9.2).
const (
	registrationTag = 0x05
	languageTag     = 0x0a
	metadataTag     = 0x26
	vbiTeletextTag  = 0x46
	streamIDTag     = 0x52
	teletextTag     = 0x56
	subtitlingTag   = 0x59
	dvbAC3Tag       = 0x6a
	dvbEAC3Tag      = 0x7a
	dvbDTSTag       = 0x7b
	dvbAACTag       = 0x7c
	extensionTag    = 0x7f
	atscAC3Tag      = 0x81
	captionsTag     = 0x86
	atscEAC3Tag     = 0xcc
)

// The first byte of an extension descriptor.
const (
	supplementaryAudioExtension = 0x06
	dtsHDExtension              = 0x0e
	ac4Extension                = 0x15
	opusExtension               = 0x80
)

// allDescriptors yields the tag and the body of each descriptor that has a body.
func (e *pmtEntry) allDescriptors() iter.Seq2[byte, []byte] {
	return func(yield func(byte, []byte) bool) {
		for b := e.descriptors; len(b) > 2; {
			end := min(len(b), 2+int(b[1]))
			if end > 2 && !yield(b[0], b[2:end]) {
				return
			}
			b = b[end:]
		}
	}
}

// hasDescriptor reports whether the stream has a descriptor with the given tag whose body starts with prefix.
func (e *pmtEntry) hasDescriptor(tag byte, prefix string) bool {
	for t, body := range e.allDescriptors() {
		if t == tag && bytes.HasPrefix(body, []byte(prefix)) {
			return true
		}
	}
	return false
}

// audioRole returns the role of an audio stream.
func (e *pmtEntry) audioRole() (role media.Role) {
	for tag, b := range e.allDescriptors() {
		isDolbyComponent := (tag == dvbAC3Tag || tag == dvbEAC3Tag) && b[0]&0x80 != 0
		switch {
		case len(b) < 2:
		case tag == extensionTag && b[0] == supplementaryAudioExtension:
			class := b[1] >> 2 & 31 // editorial_classification overrides the others
			return roleOf(class == 1, class != 0)
		case tag == languageTag && len(b) > 3:
			isDescription := b[3] == descriptionAudioType || slices.Contains([]string{"nar", "qad"}, languageCode(b))
			role = cmp.Or(role, roleOf(isDescription, b[3] == 1 || b[3] == hardOfHearingAudioType))
		case isDolbyComponent, tag == atscEAC3Tag:
			role = cmp.Or(role, ac3Role(b[1]>>3&7))
		case tag == atscAC3Tag && len(b) > 2:
			role = cmp.Or(role, ac3Role(b[2]>>5))
		case tag == dvbAACTag && len(b) > 2 && b[1]&0x80 != 0:
			role = cmp.Or(role, aacRoles[b[2]])
		}
	}
	return role
}

// Values of audio_type (§2.6.19).
const (
	hardOfHearingAudioType = 2
	descriptionAudioType   = 3
)

// aacRoles are the roles by AAC_type (EN 300 468 table 26).
var aacRoles = map[byte]media.Role{
	0x40: media.Description, 0x41: media.Supplementary, 0x42: media.Supplementary, 0x44: media.Description,
	0x45: media.Supplementary, 0x46: media.Supplementary, 0x47: media.Description, 0x48: media.Description,
	0x49: media.Description, 0x4a: media.Description,
}

// ac3Role returns the role for a service type of AC-3, of which 0 is the complete main service and 7 may be karaoke.
func ac3Role(service byte) media.Role { return roleOf(service == 2, service != 0 && service != 7) }

func roleOf(isDescription, isSupplementary bool) media.Role {
	switch {
	case isDescription:
		return media.Description
	case isSupplementary:
		return media.Supplementary
	}
	return media.Main
}

func (e pmtEntry) isSupplementaryAudio() bool { return e.isAudio() && e.audioRole() != media.Main }

// isUnlabeled reports whether a stream is private data without a descriptor that says of which kind.
func (e *pmtEntry) isUnlabeled() bool {
	for b := e.descriptors; len(b) >= 2; b = b[min(len(b), 2+int(b[1])):] {
		if b[0] != languageTag && b[0] != streamIDTag {
			return false
		}
	}
	return e.streamType == 0x06
}

// withMainAudio returns the streams of a program in the order of their tracks. E-AC-3, which the fewest outputs carry,
// follows the other main audio, unless that would change the first language. Supplementary audio comes last; if there
// is main audio, it is left out unless keepAll is set. In a program without audio, unlabeled streams are taken to be
// audio; their content decides.
func withMainAudio(all []pmtEntry, keepAll bool) []pmtEntry {
	var used, last, supplementary []pmtEntry
	isMain := func(e pmtEntry) bool { return e.isAudio() && !e.isSupplementaryAudio() }
	first := slices.IndexFunc(all, isMain)
	other := slices.IndexFunc(all, func(e pmtEntry) bool { return isMain(e) && e.format() != eac3Format })
	movesEAC3 := other < 0 || all[other].language() == all[first].language()
	hasAudio := slices.ContainsFunc(all, pmtEntry.isAudio)
	for _, e := range all {
		switch {
		case first >= 0 && e.isSupplementaryAudio():
			supplementary = append(supplementary, e)
		case movesEAC3 && e.format() == eac3Format:
			last = append(last, e)
		case !hasAudio && e.isUnlabeled():
			e.streamType = unlabeledStreamType
			last = append(last, e)
		default:
			used = append(used, e)
		}
	}
	if !keepAll {
		supplementary = nil
	}
	return slices.Concat(used, last, supplementary)
}

// language returns the stream's ISO 639 code in lower case, or "" if it has none.
func (e *pmtEntry) language() (code string) {
	for tag, b := range e.allDescriptors() {
		switch {
		case tag == languageTag, tag == subtitlingTag, tag == teletextTag, tag == vbiTeletextTag:
			code = cmp.Or(code, languageCode(b))
		case tag == extensionTag && b[0] == supplementaryAudioExtension && len(b) > 2: // it overrides the others
			code = cmp.Or(languageCode(b[2:]), code)
		}
	}
	return code
}

// languageCode returns the ISO 639 code that starts b in lower case, or "" if it is invalid or undetermined.
func languageCode(b []byte) string {
	if len(b) < 3 {
		return ""
	}
	code := strings.ToLower(string(b[:3]))
	if code == "und" || strings.Trim(code, "abcdefghijklmnopqrstuvwxyz") != "" {
		return ""
	}
	return code
}

// captions returns the closed captions that a video stream declares, in the form of media.Track.Captions.
func (e *pmtEntry) captions() string {
	const isDigital, entrySize = 0x80, 6
	var all []string
	for tag, b := range e.allDescriptors() {
		for b = b[1:]; tag == captionsTag && len(b) >= entrySize; b = b[entrySize:] {
			id := fmt.Sprint("CC", 1+2*(b[3]&1))
			if b[3]&isDigital != 0 {
				id = fmt.Sprint("SERVICE", b[3]&63)
			}
			all = append(all, id+":"+media.LanguageTag(languageCode(b)))
		}
	}
	return strings.Join(all, ",")
}

// A teletextPage is a subtitle page in a teletext descriptor (EN 300 468 §6.2.43).
type teletextPage struct {
	number   int // such as 0x888
	language string
	role     media.Role
}

// subtitlePages returns the stream's teletext pages that have subtitles.
func (e *pmtEntry) subtitlePages() (pages []teletextPage) {
	const entrySize = 5
	roles := map[byte]media.Role{2: media.Main, 5: media.HardOfHearing} // by teletext_type
	for tag, b := range e.allDescriptors() {
		isTeletext := tag == teletextTag || tag == vbiTeletextTag
		for ; isTeletext && len(b) >= entrySize; b = b[entrySize:] {
			role, isSubtitle := roles[b[3]>>3]
			page := teletextPage{int(cmp.Or(b[3]&7, 8))<<8 | int(b[4]), languageCode(b), role}
			if isSubtitle && !slices.Contains(pages, page) {
				pages = append(pages, page)
			}
		}
	}
	return pages
}

func (e *pmtEntry) isTeletext() bool {
	isEmpty := bytes.HasPrefix(e.descriptors, []byte{teletextTag, 0})
	return isEmpty || e.hasDescriptor(teletextTag, "") || e.hasDescriptor(vbiTeletextTag, "")
}

// isID3 reports whether a stream is metadata in PES packets, and is not declared to be of another format than ID3.
func (e *pmtEntry) isID3() bool {
	isDeclared := e.hasDescriptor(metadataTag, "") || e.hasDescriptor(registrationTag, "")
	return e.streamType == metadataStreamType && (!isDeclared || bytes.Contains(e.descriptors, []byte("ID3 ")))
}

// opusMapping returns the channel mapping of an Opus stream.
func (e *pmtEntry) opusMapping() codec.OpusMapping {
	for tag, b := range e.allDescriptors() {
		if tag == extensionTag && b[0] == opusExtension && len(b) > 1 {
			return opusMappingOf(b[1])
		}
	}
	return nil
}

// opusMappingOf returns the mapping for a channel_config_code of the Opus descriptor. From 0x82, each channel has its
// own stream.
func opusMappingOf(code byte) codec.OpusMapping {
	if code == 0 || code == 0x80 { // dual mono
		code = 0x82
	}
	if n := code & 0x7f; code >= 0x82 && n <= 8 {
		return append([]byte{n, 0}, "\x00\x01\x02\x03\x04\x05\x06\x07"[:n]...)
	}
	return codec.DefaultOpusMapping(int(code))
}

// opusChannelConfig is the inverse of opusMappingOf.
func opusChannelConfig(m codec.OpusMapping) (code byte, ok bool) {
	if code = byte(m.Channels()); !bytes.Equal(opusMappingOf(code), m) {
		code |= 0x80
	}
	return code, bytes.Equal(opusMappingOf(code), m)
}
