package playlist

import "strings"

// A Kind is the type of a file, such as playlist or segment, as far as its name or media type reveals it.
type Kind uint8

// The kinds of files. A playlist or MPD can refer to a Segment, Part, Init, Key or Caption, and possibly to a Numbered
// file.
const (
	Unknown  Kind = iota
	Playlist      // HLS playlist
	MPD           // DASH manifest
	Segment       // media segment
	Part          // LL-HLS partial segment
	Init          // init segment
	Key           // encryption key or DRM license
	Caption       // subtitles, whole or segmented
	Numbered      // a segment or a whole media file, such as clip7.mp4
	Download      // whole media file
	Archive       // archive or installer
	Page          // HTML page or directory
	Asset         // script, style sheet, image or font
)

// IsManifest reports whether k is an HLS playlist or a DASH MPD.
func (k Kind) IsManifest() bool { return k == Playlist || k == MPD }

// IsStreamResource reports whether k is a file that a manifest refers to: a segment, part, init segment, key or
// subtitle.
func (k Kind) IsStreamResource() bool { return k >= Segment && k <= Caption }

// MayBeManifest reports whether path could be a playlist or an MPD. That includes scripts and names without an
// extension.
func MayBeManifest(path string) bool {
	switch Of(path) {
	case Unknown, Playlist, MPD, Page, Asset:
		return true
	}
	return false
}

// IsSegmentName reports whether path can only be a part of a segmented stream. That holds for seg7.ts and 7.m4s, but
// not for tv.ts, which may be a continuous stream.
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

// maxExtension is the length of the longest known file extension.
const maxExtension = 6

// Of returns the kind of a file from the last element of its path. It does not allocate.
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
	name := string(low[:len(ext)]) // does not escape, so it is not allocated
	switch k := extensionKind(name); {
	case k == Segment:
		return segmentKind(stem)
	case k == Download && isAmbiguousExt(name):
		return ambiguousKind(stem)
	default:
		return k
	}
}

// extensionKind returns the usual Kind for a lower-case file extension. It returns Download for extensions such as mp4,
// which both segments and whole files use.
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
	case "mp4", "m4v", "m4a", "m4b", "mov", "mkv", "webm", "m2ts", "m2t", "mts", "avi", "flv", "wmv", "mpg", "mpeg",
		"3gp", "ogv", "mxf",
		"mp3", "flac", "ogg", "oga", "opus", "wav", "wma", "aif", "aiff":
		return Download
	case "zip", "tar", "gz", "tgz", "xz", "zst", "bz2", "7z", "rar", "iso", "img", "dmg", "apk", "exe":
		return Archive
	case "html", "htm":
		return Page
	case "js", "mjs", "css", "map", "json", "xml", "txt", "wasm", "png", "jpg", "jpeg", "gif", "webp", "avif", "svg",
		"ico", "woff", "woff2":
		return Asset
	}
	return Unknown
}

// isAmbiguousExt reports whether an extension is used for both segments and whole media files.
func isAmbiguousExt(ext string) bool {
	switch ext {
	case "mp4", "m4v", "m4a", "mp3", "webm", "m2ts", "m2t", "mts":
		return true
	}
	return false
}

// IsMediaFile reports whether path has the extension of a whole video or audio file, regardless of the rest of its
// name.
func IsMediaFile(path string) bool {
	_, ext, ok := splitExt(path)
	return ok && extensionKind(strings.ToLower(ext)) == Download
}

// segmentKind distinguishes init segments, parts and media segments by their base name.
func segmentKind(stem string) Kind {
	switch {
	case isInit(stem):
		return Init
	case hasWord(stem, "part", true):
		return Part
	}
	return Segment
}

// ambiguousKind classifies a file whose extension, such as mp4, is used for both segments and whole files. It looks for
// words such as "seg" or "chunk" in the base name, but not for "part", which also occurs in movie titles.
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

// hasWord reports whether s contains word, which is in lower case, at a word or camelCase boundary. If numbered is set,
// a number must follow the word; otherwise, no letter may follow it. With numbered, cam_seg-7 contains "seg" and
// fileSequence7 contains "sequence", but party7 does not contain "part".
func hasWord(s, word string, numbered bool) bool {
	for i := 0; i+len(word) <= len(s); i++ {
		if i > 0 && isLetter(s[i-1]) && (lower(s[i]) == s[i] || lower(s[i-1]) != s[i-1]) ||
			!equalFold(s[i:i+len(word)], word) {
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

// equalFold reports whether s equals the lower-case ASCII word, ignoring case.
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

// MayBeContinuous reports whether path could be a continuous audio or video stream: radio.mp3 could, but song7.mp3
// could not.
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

// splitExt splits the last element of path at its last dot. A directory has an empty extension. ok is false if there is
// no extension, or it is longer than maxExtension.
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

// OfType returns the kind for a lower-case media type without parameters, or Unknown for a generic type. All audio and
// video types are Segment.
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
