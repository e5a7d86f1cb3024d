package playlist

import "strings"

// A Kind is what the name or the media type of a file says of it.
type Kind uint8

// The kinds of files. Listed are those from Segment to Caption, Numbered may be.
const (
	Unknown  Kind = iota
	Playlist      // of HLS
	MPD           // of DASH
	Segment       // of a stream
	Part          // of a segment, for low latency
	Init          // what the segments of a track begin with
	Key           // a key or a licence
	Caption       // subtitles, in one file or in segments
	Numbered      // media that may be a segment or one of several films: clip7.mp4
	Download      // media in one file
	Archive       // one file of something else
	Page          // HTML, or a folder
	Asset         // what pages are made of
)

// Lists reports whether a file tells players what to load.
func (k Kind) IsManifest() bool { return k == Playlist || k == MPD }

// Listed reports whether a file is a piece of a stream, which a playlist or an MPD lists.
func (k Kind) IsStreamResource() bool { return k >= Segment && k <= Caption }

// MayList reports whether a file may be a playlist or an MPD as far as its name tells: scripts and
// names without an extension may be either.
func MayBeManifest(path string) bool {
	switch Of(path) {
	case Unknown, Playlist, MPD, Page, Asset:
		return true
	}
	return false
}

// Piece reports whether a name says that a file is a piece of a stream, and nothing else: seg7.ts and
// 7.m4s are, but tv.ts may be a channel.
func IsSegmentName(path string) bool {
	stem, ext, ok := splitExt(path)
	if !ok || ext == "" {
		return false
	}
	switch strings.ToLower(ext) {
	case "ts", "aac", "ac3", "ec3", "eac3", "ac4", "mp", "m2ts", "m2t", "mts", "mp3", "mp4", "m4v", "m4a", "webm":
		k := ambiguousKind(stem)
		return k == Segment || k == Init || hasWord(stem, "part", true)
	}
	return Of(path).IsStreamResource()
}

// maxExtension is the longest extension that is known.
const maxExtension = 6

// Of returns the kind of a path by its last element. It allocates nothing.
func Of(path string) Kind {
	stem, ext, ok := splitExt(path)
	if !ok {
		return Unknown
	}
	if ext == "" {
		return Page
	}
	var low [maxExtension]byte
	for i := range len(ext) {
		low[i] = lower(ext[i])
	}
	name := string(low[:len(ext)]) // on the stack
	switch k := extensionKind(name); {
	case k == Segment:
		return segmentKind(stem)
	case k == Download && isAmbiguousExt(name):
		return ambiguousKind(stem)
	default:
		return k
	}
}

// ofExtension is the kind of most files that end so. Media of which there are films as well as
// segments is a Download here.
func extensionKind(ext string) Kind {
	switch ext {
	case "m3u8", "m3u":
		return Playlist
	case "mpd":
		return MPD
	case "ts", "m4s", "m4f", "cmfv", "cmfa", "cmft", "cmfm", "dash", "chk", "mp", "aac", "ac3", "ec3", "eac3", "ac4":
		return Segment
	case "init", "m4i":
		return Init
	case "key", "lic":
		return Key
	case "vtt", "webvtt", "ttml", "dfxp", "stpp", "srt":
		return Caption
	case "mp4", "m4v", "m4a", "m4b", "mov", "mkv", "webm", "m2ts", "m2t", "mts", "avi", "flv", "wmv", "mpg", "mpeg", "3gp", "ogv", "mxf",
		"mp3", "flac", "ogg", "oga", "opus", "wav", "wma", "aif", "aiff":
		return Download
	case "zip", "tar", "gz", "tgz", "xz", "zst", "bz2", "7z", "rar", "iso", "img", "dmg", "apk", "exe":
		return Archive
	case "html", "htm":
		return Page
	case "js", "mjs", "css", "map", "json", "xml", "txt", "wasm", "png", "jpg", "jpeg", "gif", "webp", "avif", "svg", "ico", "woff", "woff2":
		return Asset
	}
	return Unknown
}

// both reports whether packagers write segments that end as films or songs do.
func isAmbiguousExt(ext string) bool {
	switch ext {
	case "mp4", "m4v", "m4a", "mp3", "webm", "m2ts", "m2t", "mts":
		return true
	}
	return false
}

// Film reports whether a path ends as films and songs do, whatever its name says besides.
func IsMediaFile(path string) bool {
	_, ext, ok := splitExt(path)
	return ok && extensionKind(strings.ToLower(ext)) == Download
}

// pieceOf tells the pieces of a stream apart.
func segmentKind(stem string) Kind {
	switch {
	case isInit(stem):
		return Init
	case hasWord(stem, "part", true):
		return Part
	}
	return Segment
}

// ofBoth goes by the words that packagers use and films do not have: "part 2" may be either.
func ambiguousKind(stem string) Kind {
	switch {
	case isInit(stem):
		return Init
	case hasWord(stem, "seg", true), hasWord(stem, "segment", true), hasWord(stem, "chunk", true),
		hasWord(stem, "frag", true), hasWord(stem, "fragment", true), hasWord(stem, "sequence", true):
		return Segment
	case stem != "" && isDigit(stem[len(stem)-1]):
		return Numbered
	}
	return Download
}

func isInit(stem string) bool {
	return hasWord(stem, "init", false) || hasWord(stem, "dashinit", false)
}

// hasWord finds a word, given in lower case, that a number follows, or no letter: "seg" in
// cam_seg-7 and "sequence" in fileSequence7, but not "part" in party7.
func hasWord(s, word string, numbered bool) bool {
	for i := 0; i+len(word) <= len(s); i++ {
		if i > 0 && isLetter(s[i-1]) && (lower(s[i]) == s[i] || lower(s[i-1]) != s[i-1]) || !equalFold(s[i:i+len(word)], word) {
			continue
		}
		rest := s[i+len(word):]
		if !numbered && (rest == "" || !isLetter(rest[0])) {
			return true
		}
		if numbered && rest != "" && (isDigit(rest[0]) || len(rest) > 1 && !isLetter(rest[0]) && isDigit(rest[1])) {
			return true
		}
	}
	return false
}

// alike ignores the case of s.
func equalFold(s, word string) bool {
	for i := range len(word) {
		if lower(s[i]) != word[i] {
			return false
		}
	}
	return true
}

func lower(b byte) byte {
	if 'A' <= b && b <= 'Z' {
		return b + 'a' - 'A'
	}
	return b
}

func isLetter(b byte) bool { return 'a' <= lower(b) && lower(b) <= 'z' }
func isDigit(b byte) bool  { return '0' <= b && b <= '9' }

// Endless reports whether a path may be sound, or sound and pictures, without an end: radio.mp3,
// but not song7.mp3.
func MayBeContinuous(path string) bool {
	stem, ext, ok := splitExt(path)
	if !ok {
		return false
	}
	switch strings.ToLower(ext) {
	case "ogg", "oga", "opus", "flac", "wav":
		return true
	case "aac", "ac3", "ec3", "mp3", "webm":
		return ambiguousKind(stem) == Download
	}
	return false
}

// split cuts the last element of a path at its last dot. A folder has an empty extension. ok is
// false without an extension, and for one longer than all that are known.
func splitExt(path string) (stem, ext string, ok bool) {
	name := path[strings.LastIndexByte(path, '/')+1:]
	if name == "" {
		return "", "", path != ""
	}
	dot := strings.LastIndexByte(name, '.')
	if dot < 0 || dot == len(name)-1 || len(name)-dot-1 > maxExtension {
		return "", "", false
	}
	return name[:dot], name[dot+1:], true
}

// OfType returns the kind that a media type tells, without parameters and in lower case; Unknown for
// those that tell nothing. Each medium is a Segment.
func OfType(media string) Kind {
	switch media {
	case "application/vnd.apple.mpegurl", "application/x-mpegurl", "application/mpegurl",
		"audio/mpegurl", "audio/x-mpegurl", "video/mpegurl", "video/x-mpegurl":
		return Playlist
	case "application/dash+xml", "video/vnd.mpeg.dash.mpd":
		return MPD
	case "application/mp4":
		return Segment
	case "text/vtt", "application/ttml+xml", "application/x-subrip":
		return Caption
	case "text/html":
		return Page
	case "application/json":
		return Asset
	}
	kind, sub, _ := strings.Cut(media, "/")
	switch {
	case kind == "video", kind == "audio" && sub != "x-scpls":
		return Segment
	case kind == "application" && (strings.HasPrefix(sub, "vnd.ms-playready") || strings.HasPrefix(sub, "x-widevine")):
		return Key
	case kind == "image":
		return Asset
	}
	return Unknown
}
