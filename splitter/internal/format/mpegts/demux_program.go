package mpegts

import (
	"fmt"

	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/teletext"
)

// unsupportedStreams names the common stream types that the demuxer skips (ISO/IEC 13818-1 table 2-34, Blu-ray).
var unsupportedStreams = map[byte]struct {
	kind  media.Kind
	codec media.Codec
}{
	0x01: {media.Video, "MPEG-1"}, 0x02: {media.Video, "MPEG-2"}, 0x10: {media.Video, "MPEG-4"},
	0x21: {media.Video, "JPEG 2000"}, 0x33: {media.Video, "H.266"}, 0x42: {media.Video, "AVS"},
	0xd1: {media.Video, "Dirac"}, 0xdb: {media.Video, "encrypted H.264"}, 0xea: {media.Video, "VC-1"},

	0x2d: {media.Audio, "MPEG-H"}, 0x82: {media.Audio, "DTS"}, 0x83: {media.Audio, "TrueHD"},
	dtsHDStreamType: {media.Audio, "DTS"}, 0x8a: {media.Audio, "DTS"}, 0xa2: {media.Audio, "DTS"},

	0x90: {media.Text, "PGS"}, 0x92: {media.Text, "TextST"},

	0x05: {media.Data, "private sections"}, 0x0b: {media.Data, "DSM-CC"}, 0x0c: {media.Data, "DSM-CC"},
	0x0d: {media.Data, "DSM-CC"},
}

// unsupportedCodec names a stream that the demuxer skips.
func (e *pmtEntry) unsupportedCodec() (media.Kind, media.Codec) {
	if s, ok := unsupportedStreams[e.streamType]; ok {
		return s.kind, s.codec
	}
	switch {
	case e.hasDescriptor(dvbDTSTag, ""), e.hasDescriptor(registrationTag, "DTS"),
		e.hasDescriptor(extensionTag, string(rune(dtsHDExtension))):
		return media.Audio, "DTS"
	case e.hasDescriptor(extensionTag, string(rune(ac4Extension))), e.hasDescriptor(registrationTag, "AC-4"):
		return media.Audio, "AC-4"
	case e.hasDescriptor(registrationTag, "BSSD"), e.streamType == 0x80 && e.hasDescriptor(registrationTag, "HDMV"):
		return media.Audio, "PCM"
	case e.hasDescriptor(subtitlingTag, ""):
		return media.Text, "DVB"
	case e.isTeletext():
		return media.Data, "teletext"
	case e.hasDescriptor(registrationTag, "KLVA"):
		return media.Data, "KLV"
	}
	return media.Data, media.Codec(fmt.Sprintf("stream type 0x%02x", e.streamType))
}

// Program describes the streams of the selected program's PMT, for messages about them. Only Type, Encoding and the
// attributes for language and role are set. supported has supplementary audio and sparse tracks only for a TrackSink.
// Both results are empty until the PMT has arrived.
func (d *Demuxer) Program() (supported, unsupported []sdp.Media) {
	streams := d.psi.selected()
	for i, t := range d.listTracks(streams) {
		switch {
		case t.format == unlabeledFormat:
		case i < maxTracks:
			supported = append(supported, outline(t.labeled()))
		default:
			unsupported = append(unsupported, outline(t.labeled()))
		}
	}
	for _, e := range streams {
		pages := e.subtitlePages()
		for _, p := range pages {
			if !teletext.Supports(p.language) {
				t := media.Track{Kind: media.Text, Codec: media.Teletext, Language: p.language, Role: p.role}
				unsupported = append(unsupported, outline(t))
			}
		}
		if len(pages)+len(d.newTracks(&e))+len(d.foundTracks(&e)) == 0 && !d.isUnlabeledAudio(e.pid) {
			kind, name := e.unsupportedCodec()
			unsupported = append(unsupported, outline(media.Track{Kind: kind, Codec: name, Language: e.language()}))
		}
	}
	return supported, unsupported
}

// Silent describes, as Program does, the audio in the PMT that the SDP lacks because it has had no frame.
func (d *Demuxer) Silent() (all []sdp.Media) {
	for _, t := range d.tracks {
		isListed := d.byPID[t.pid] == t && t.isAudio() && t.format != unlabeledFormat
		if d.session != nil && isListed && !t.hasFrames {
			all = append(all, outline(t.labeled()))
		}
	}
	return all
}

// isUnlabeledAudio reports whether private data has turned out to be audio.
func (d *Demuxer) isUnlabeledAudio(pid uint16) bool {
	t := d.byPID[pid]
	return t != nil && t.hasFrames
}

// outline returns a media section with only the kind, the codec and the labels of a track.
func outline(t media.Track) sdp.Media {
	m := mediaSection(t)
	m.Format = sdp.Format{Encoding: string(t.Codec)}
	return m
}
