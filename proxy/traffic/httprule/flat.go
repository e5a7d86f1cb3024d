package httprule

import (
	"errors"
	"path"
	"regexp"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/format/playlist"
)

// addFlat records the folder of a rule with the option flat.
func (s *Set) addFlat(r *Rule) error {
	if !r.flat.isOn {
		return nil
	}
	if strings.Contains(r.Path, "*") {
		return errors.New("flat: the path must be a folder without a *, as in /hls/#flat")
	}
	if s.flat == nil {
		s.flat, s.foldedFlat = map[string]bool{}, map[string]bool{}
	}
	s.flat[r.Path], s.foldedFlat[fold(r.Path)] = true, true
	return nil
}

// FlatStream returns the stream to which the file at a canonical path belongs, if that is directly in the folder of a
// rule with the option flat, and otherwise "". A file that is not named after a stream is one of its own.
//
// isAmbiguous reports that an origin may take the request for a file of another stream in such a folder. escaped is the
// path as received.
func (s *Set) FlatStream(canonical, escaped string) (stream string, isAmbiguous bool) {
	if s == nil || s.flat == nil {
		return "", false
	}
	if s.flat[path.Dir(canonical)] && canonical != "/" {
		stream = streamInFlatFolder(canonical)
	}
	readings := readingsOf(make([]string, 0, 1), canonical, escaped)
	isOther := func(p string) bool {
		isKnown := p == "/" || (p == canonical && stream != "")
		return !isKnown && s.foldedFlat[fold(path.Dir(p))] && streamInFlatFolder(p) != stream
	}
	return stream, readings == nil || slices.ContainsFunc(readings, isOther)
}

// streamInFlatFolder returns the stream of a file, as nginx-rtmp and SRS name them, or else p. NAME-2.ts may also be
// the continuous output of the stream NAME-2, but nothing in its name tells that from a segment.
func streamInFlatFolder(p string) string {
	ext := path.Ext(p)
	stem, kind := strings.TrimSuffix(p, ext), playlist.Of(p)
	isOutput := StreamOf(p) != ""
	mayBeSegment := slices.Contains(segmentExtensions, strings.ToLower(ext)) || (kind.IsStreamResource() && !isOutput)
	name, suffix := stem, ""
	if i := strings.LastIndexByte(stem, '-'); i >= 0 {
		name, suffix = stem[:i], stem[i+1:]
	}
	isNumbered := suffix != "" && strings.Trim(suffix, "0123456789") == ""
	stream := p
	switch {
	case mayBeSegment && (isNumbered || suffix == "init"):
		stream = name
	case isOutput, kind.IsManifest():
		stream = stem
	case suffix == "init" && plainExtension.MatchString(ext):
		stream = name
	}
	if !proxy.IsCleanPath(stream) || path.Dir(stream) != path.Dir(p) || stream == "/" { // as for -1.ts and ..m3u8
		return p
	}
	return stream
}

var plainExtension = regexp.MustCompile(`^\.[[:alnum:]]+$`)

// NamedStreams returns the streams to which an origin may assign the file at a canonical path if its folder is flat.
// escaped is the path as received. ok is false if the path has too many readings.
func NamedStreams(canonical, escaped string) (all []string, ok bool) {
	readings := readingsOf(make([]string, 0, 1), canonical, escaped)
	for _, p := range readings {
		if stream := streamInFlatFolder(p); stream != p {
			all = append(append(all, stream), SpellingsOf(stream)...)
		}
	}
	slices.Sort(all)
	return slices.Compact(all), readings != nil
}

// MayBeOwnSegment reports whether a path is named like seg12.ts or 1_hd.aac. It then belongs to a stream of that name
// only if the response is endless.
func MayBeOwnSegment(canonical, escaped string) bool {
	ext := path.Ext(canonical)
	isNamed := streamInFlatFolder(canonical) == strings.TrimSuffix(canonical, ext)
	return isNamed && slices.Contains(dualExtensions, ext) && HasOneReading(canonical, escaped)
}

// dualExtensions are those of both segments and continuous outputs.
var dualExtensions = []string{".ts", ".aac", ".mp3", ".opus"}

// SpellingsOf returns the other streams that SRS may take a stream for, since it ignores white space and extensions.
func SpellingsOf(stream string) (all []string) {
	name := spaceRemover.Replace(path.Base(stream))
	for range 1 + maxExtensions {
		if spelling := path.Join(path.Dir(stream), name); spelling != stream && strings.Trim(name, ".") != "" {
			all = append(all, spelling)
		}
		if path.Ext(name) == "" {
			break
		}
		name = strings.TrimSuffix(name, path.Ext(name))
	}
	return all
}
