package vod

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"weir/splitter/internal/media"
)

// sidecarStem returns the path of the entry's source file without its extension. Of several, such as movie-720.mp4 and
// movie-1080.mp4, it returns the words that their names share, or else the first.
func (e *catalogEntry) sidecarStem() string {
	first := pathOf(e.urls[0])
	for end := len(first) - len(path.Ext(first)); end > len(path.Dir(first)); {
		differs := func(at string) bool { return !strings.HasPrefix(pathOf(at)+".", (first + ".")[:end+1]) }
		if !slices.ContainsFunc(e.urls, differs) {
			return first[:end]
		}
		end = strings.LastIndexAny(first[:end], "-_. ")
	}
	return strings.TrimSuffix(first, path.Ext(first))
}

// sidecarURLs returns the URLs at which the entry may have sidecars.
func (e *catalogEntry) sidecarURLs() (all []string) {
	var paths []string
	for _, suffix := range e.subtitles {
		paths = append(paths, e.sidecarStem()+suffix)
	}
	if e.folder != "" {
		paths = e.folder.sidecarPaths(e.sidecarStem())
	}
	for _, at := range paths[:min(len(paths), maxSidecars)] {
		if u, err := url.Parse(e.urls[0]); err == nil {
			u.Path, u.RawPath = at, ""
			if strings.Contains(strings.ToUpper(e.urls[0]), "%2B") {
				u.RawPath = escapePlus(u.EscapedPath())
			}
			all = append(all, u.String())
		}
	}
	return all
}

// addSubtitles adds the suffixes to try for a value of #subtitles, such as en+de.forced+fr.vtt.
func (m *mount) addSubtitles(value string) error {
	for name := range strings.SplitSeq(value, "+") {
		switch name = strings.TrimSuffix("."+name, "."); {
		case strings.Contains(name, "/"):
			return errors.New("must be suffixes without a slash, as in en+de")
		case sidecarFormats[path.Ext(name)] != "":
			m.subtitles = append(m.subtitles, name)
		default:
			m.subtitles = append(m.subtitles, name+".srt", name+".vtt")
		}
	}
	if len(m.subtitles) > maxSidecars {
		return fmt.Errorf("must stand for at most %d files", maxSidecars)
	}
	return nil
}

// subtitleFolders are the folders beside a video in which downloads put subtitles, in lower case.
var subtitleFolders = []string{"subs", "sub", "subtitles"}

// sidecarPaths returns the subtitle files for the video whose path starts with stem. They are named after it, and lie
// beside it or in one of the subtitleFolders. There, a folder may be named after it instead, and a video that is alone
// needs no name.
func (f localFolder) sidecarPaths(stem string) (all []string) {
	dir, film := path.Split(stem)
	names := f.namesIn(dir)
	var others []string // the stems of other videos
	for _, name := range names {
		if other := strings.TrimSuffix(name, path.Ext(name)); formatOf(name).isListed && other != film {
			others = append(others, other)
		}
	}
	isOwn := func(name string) bool { // movie.2.en.srt belongs to movie.2.mp4, if that exists
		isCloser := func(other string) bool { return len(other) > len(film) && hasStem(name, other) }
		return hasStem(name, film) && !slices.ContainsFunc(others, isCloser)
	}
	add := func(dir string, names []string, takesAll bool) {
		for _, name := range names {
			if isSubtitleFile(name) && (takesAll || isOwn(name)) {
				all = append(all, path.Join(dir, name))
			}
		}
	}
	add(dir, names, false)
	for _, name := range names {
		if slices.Contains(subtitleFolders, strings.ToLower(name)) {
			shared, own := path.Join(dir, name), path.Join(dir, name, film)
			add(shared, f.namesIn(shared), others == nil)
			add(own, f.namesIn(own), true)
		}
	}
	return all
}

// namesIn returns the sorted names in a directory, whose path starts with a slash.
func (f localFolder) namesIn(at string) []string {
	dir, _, err := f.open(path.Clean("." + at))
	if err != nil {
		return nil
	}
	defer dir.Close() //nolint:errcheck // it is only read
	names, _ := dir.Readdirnames(maxListedNames)
	slices.Sort(names)
	return names
}

func isSubtitleFile(name string) bool {
	ext := strings.ToLower(path.Ext(name))
	return sidecarFormats[ext] != "" || slices.Contains(unsupportedSidecarFormats, ext)
}

// hasStem reports whether a file name starts with stem in any case, and then with a separator.
func hasStem(name, stem string) bool {
	n := len(stem)
	return len(name) > n && strings.EqualFold(name[:n], stem) && strings.Contains(".-_ ,+([", name[n:n+1])
}

// describeSidecar returns the sidecar at a URL, with the labels in its name. Unknown words become its label.
func describeSidecar(stem, at string) sidecar {
	x := sidecar{url: at}
	name, ext := x.fileName(), path.Ext(x.fileName())
	if film := path.Base(stem); hasStem(name, film) {
		name = name[len(film):]
	}
	x.Kind, x.Format = media.Text, cmp.Or(sidecarFormats[strings.ToLower(ext)], strings.ToUpper(ext[1:]))+" file"
	var words []string
	x.Language, words = cutLanguage(trackNumber.ReplaceAllString(strings.TrimSuffix(name, ext), ""))
	title := slices.DeleteFunc(slices.Clone(words), func(word string) bool { return word == "default" })
	x.SetTitle(strings.Join(title, " "), len(title) < len(words))
	if len(title) == 1 && (x.Role == media.Forced || x.Role == media.HardOfHearing) {
		x.Label = "" // menus name the role
	}
	return x
}

var (
	trackNumber = regexp.MustCompile(`^\d+_`)
	subtag      = regexp.MustCompile(`^(\w\w|[A-Za-z]{4}|\d{3})$`) // a region or a script
	majorTag    = regexp.MustCompile(`^\w\w\b`)
)

// cutLanguage returns the language in a file name, and the other words. Most words of three letters are the code of
// some language, so one that has no two-letter code counts only as a last resort, and only between dots.
func cutLanguage(name string) (tag string, words []string) {
	words = media.Words(name)
	isRole := func(word string) bool { return (&media.Track{Kind: media.Text, Label: word}).TitleRole() != media.Main }
	i := slices.IndexFunc(words, func(word string) bool { return majorTag.MatchString(media.LanguageOfWord(word)) })
	if i < 0 {
		i = slices.IndexFunc(words, func(word string) bool {
			return media.LanguageTag(word) != "" && !isRole(word) && strings.Contains(name+".", "."+word+".")
		})
	}
	if i < 0 {
		return "", words
	}
	tag, end := media.LanguageOfWord(words[i]), i+1
	for _, word := range words[end:] {
		isSubtag := subtag.MatchString(word) && !isRole(word) && !strings.Contains(name, "."+word)
		longer := media.LanguageTag(tag + "-" + word)
		if !isSubtag || longer == "" {
			break
		}
		tag, end = longer, end+1
	}
	return tag, slices.Delete(words, i, end)
}
