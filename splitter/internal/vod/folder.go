package vod

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/sys/host"
	"weir/proxy/sys/osfile"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/vod/asset/hlsfile"
	"weir/splitter/internal/vod/asset/index"
)

// A localFolder is the absolute path of a local directory that holds a mount's files. A file in it has the URL
// file:///NAME, relative to the folder, so that the URIs in a playlist resolve as on a web server.
//
// The directory is opened for each access, so it can be replaced or mounted while the edge runs.
type localFolder string

// A mediaFileType describes the files with one extension.
type mediaFileType struct {
	contentType string
	isListed    bool // a file is usually a playable asset, rather than a segment or an unsupported container
}

// mediaFormats has the extensions, in lower case, of the only files that are served from a folder.
var mediaFormats = map[string]mediaFileType{
	".mp4": {"video/mp4", true}, ".m4v": {"video/mp4", true}, ".f4v": {"video/mp4", true},
	".m4a": {"audio/mp4", true}, ".m4b": {"audio/mp4", true},
	".mov": {"video/quicktime", true}, ".3gp": {"video/3gpp", true}, ".m3u8": {manifest.PlaylistType, true},
	".ts": {"video/mp2t", true}, ".m2ts": {"video/mp2t", true}, ".mts": {"video/mp2t", true},
	".m2t": {"video/mp2t", true}, ".trp": {"video/mp2t", true},
	".mkv": {"video/x-matroska", true}, ".mka": {"audio/x-matroska", true}, ".webm": {"video/webm", true},

	".srt": {"application/x-subrip", false}, ".vtt": {"text/vtt", false},
	".ass": {"text/x-ssa", false}, ".ssa": {"text/x-ssa", false},
	".m4s": {"video/mp4", false}, ".fmp4": {"video/mp4", false}, ".cmfv": {"video/mp4", false},
	".cmfa": {"audio/mp4", false}, ".aac": {"audio/aac", false}, ".mp3": {"audio/mpeg", false},
	".avi": {"video/x-msvideo", false},
}

// unsupportedFormats has the extensions of the containers that a listing reports as not playable.
var unsupportedFormats = []string{".avi", ".flv", ".wmv", ".mpg", ".mpeg", ".ogv"}

func formatOf(name string) mediaFileType { return mediaFormats[strings.ToLower(path.Ext(name))] }

// fileURL returns the URL of the file with the given name in a folder.
func fileURL(name string) string { return (&url.URL{Scheme: "file", Path: "/" + name}).String() }

// nameOf is the inverse of fileURL.
func nameOf(fileURL string) string {
	u, err := url.Parse(fileURL)
	if err != nil {
		return ""
	}
	return strings.TrimPrefix(u.Path, "/")
}

// open opens a media file or a directory. It returns errNoAsset for anything else, and for what is hidden or outside
// the folder. These rules apply to the target of a symbolic link too.
func (f localFolder) open(name string) (*os.File, fs.FileInfo, error) {
	isMedia := func(name string) bool { return formatOf(name).contentType != "" }
	file, info, err := osfile.OpenPublic(string(f), name, isMedia)
	switch {
	case err == nil:
		return file, info, nil
	case errors.Is(err, fs.ErrPermission):
		return nil, nil, index.FormatError("the edge has no permission to read the file")
	case osfile.IsOutage(err):
		return nil, nil, &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: 5 * time.Second, Err: err}
	}
	return nil, nil, errNoAsset
}

// openFile is like open, but does not open a directory.
func (f localFolder) openFile(name string) (*os.File, fs.FileInfo, error) {
	file, info, err := f.open(name)
	if err == nil && info.IsDir() {
		file.Close() //nolint:errcheck // it is only read
		return nil, nil, errNoAsset
	}
	return file, info, err
}

// stat describes what open would open, or returns nil.
func (f localFolder) stat(name string) fs.FileInfo {
	file, info, err := f.open(name)
	if err == nil {
		file.Close() //nolint:errcheck // it is only read
	}
	return info
}

// hasFile reports whether the folder has a readable media file at the URL at.
func (f localFolder) hasFile(at string) bool {
	info := f.stat(nameOf(at))
	return info != nil && !info.IsDir()
}

func entityTag(info fs.FileInfo) string {
	return fmt.Sprintf(`"%x-%x"`, info.ModTime().UnixNano(), info.Size())
}

// A fileHandler serves one file of a folder, with ranges and conditions.
type fileHandler struct {
	proxy.Handler // for RTSP
	folder        localFolder
	name          string
}

// ServeHTTP implements http.Handler.
func (h fileHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "private, no-cache") // the operating system already caches the file
	file, info, err := h.folder.openFile(h.name)
	if errors.Is(err, errNoAsset) {
		err = &proxy.Refusal{Reason: proxy.NotFound}
	}
	if err != nil {
		proxy.Refused(err).WriteHTTP(w)
		return
	}
	defer file.Close() //nolint:errcheck // it is only read
	w.Header().Set("Content-Type", formatOf(h.name).contentType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Etag", entityTag(info))
	http.ServeContent(w, r, "", info.ModTime(), io.NewSectionReader(file, 0, info.Size()))
}

// serveLocal responds with the file at the URL at in a folder.
func (l *Library) serveLocal(req *http.Request, d localFolder, at string) (*http.Response, error) {
	return proxy.Fetch(fileHandler{proxy.Refuse, d, nameOf(at)}, l.log).RoundTrip(req)
}

// findDownload returns the local file that an HTTP path may denote: the path of an asset, with its file's extension
// if the mount omits that. It returns an empty folder if there is none.
func (l *Library) findDownload(at string) (d localFolder, fileURL string) {
	ext := path.Ext(at)
	if !l.hasFolders || formatOf(ext).contentType == "" {
		return "", ""
	}
	assetPaths := []string{strings.TrimSuffix(at, ext), at}
	for _, i := range l.index.matching(assetPaths...) {
		m := l.mounts[i]
		for _, assetPath := range assetPaths {
			if urls := m.resolve(assetPath); urls != nil && (m.folder == "" || strings.HasSuffix(urls[0], ext)) {
				return m.folder, urls[0]
			}
		}
	}
	return "", ""
}

// Aliases returns the other path of an asset whose mount omits the file's extension: /vod/a for /vod/a.mp4, and
// /vod/a.mp4 for the stream /vod/a, its playlists, segments and near-VOD channels. isStream is false for the path of an
// HTTP request. Aliases does no I/O.
func (l *Library) Aliases(at string, isStream bool) (all []string) {
	if len(l.mounts) == 0 {
		return nil
	}
	if !isStream {
		ext := path.Ext(at)
		if stem := strings.TrimSuffix(at, ext); slices.Contains(l.omittedExtensions(stem), ext) {
			all = append(all, stem)
		}
		if !isAssetName(path.Base(at)) {
			return all
		}
		at = path.Dir(at)
	}
	if assetPath, _, isChannel := splitChannelPath(at); isChannel {
		at = assetPath
	}
	for _, omitted := range l.omittedExtensions(at) {
		all = append(all, at+omitted)
	}
	return all
}

// omittedExtensions returns the extensions that the mounts of an asset's path add to the name of its file.
func (l *Library) omittedExtensions(assetPath string) (all []string) {
	for _, i := range l.index.matching(assetPath) {
		if ext := path.Ext(l.mounts[i].urls[0]); formatOf(ext).isListed {
			all = append(all, ext)
		}
	}
	return all
}

// IsLocal reports whether an HTTP path belongs to a local folder. A cluster does not fetch it through another edge.
func (l *Library) IsLocal(path string) bool {
	if !l.hasFolders {
		return false
	}
	if entry, _ := l.find(path); entry != nil {
		return entry.folder != ""
	}
	d, _ := l.findDownload(path)
	return d != ""
}

// localRange is Range for the file called name of a local asset. It bypasses the HTTP cache, so it notices a change at
// once.
func (f *cachedFile) localRange(ctx context.Context, e *catalogEntry, name string, from, to int64) ([]byte, error) {
	var err error
	if f.url == "" {
		if f.url, err = f.library.resolveFile(ctx, e, name); err != nil {
			return nil, err
		}
	}
	file, info, err := e.folder.openFile(nameOf(f.url))
	if errors.Is(err, errNoAsset) && f.uri != "" {
		return nil, index.FormatError(hlsfile.DisplayName(f.uri) + " was not found in the folder")
	} else if err != nil {
		return nil, err
	}
	defer file.Close() //nolint:errcheck // it is only read
	if err := f.checkLocalVersion(file, info); err != nil {
		return nil, err
	}
	if f.isWhole(from, to) && f.size > index.WholeFile {
		return nil, f.tooLargeError()
	}
	size := max(0, min(to, f.size)-from)
	if err := f.memory.charge(size); err != nil {
		return nil, err
	}
	data := f.segment.allocRange(size)
	if _, err := file.ReadAt(data, from); errors.Is(err, io.EOF) {
		return nil, errChanged
	} else if err != nil {
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: err}
	}
	return data, nil
}

// checkLocalVersion is checkVersion for a local file. An earlier version stays readable while the file only grows, as
// during a recording or a copy, so that its viewers are not interrupted.
func (f *cachedFile) checkLocalVersion(file *os.File, info fs.FileInfo) error {
	switch tag := entityTag(info); {
	case f.validator == "" && info.Size() == 0:
		return errEmpty
	case f.validator == "":
		f.fileVersion = fileVersion{tag, info.Size(), checksumEnds(file, info.Size())}
	case f.validator != tag && (f.mustRevalidate || info.Size() < f.size || checksumEnds(file, f.size) != f.ends):
		return errChanged
	}
	return nil
}

// checksumEnds returns a checksum of the start and the end of a file's first size bytes.
func checksumEnds(file io.ReaderAt, size int64) (sum uint32) {
	b := make([]byte, min(size, 4<<10))
	for _, at := range []int64{0, size - int64(len(b))} {
		n, _ := file.ReadAt(b, at) // an error gives another checksum
		sum = crc32.Update(sum, crc32.IEEETable, b[:n])
	}
	return sum
}

// localPattern returns the file name pattern of a mount's target, or "" if the target is not local. A path without a
// scheme is local if it is relative; for an absolute one, see Options.LocalPaths.
func localPattern(target string) string {
	pattern, isFile := host.FilePath(target)
	if decoded, err := url.PathUnescape(pattern); err == nil && !strings.HasPrefix(target, "file:") {
		pattern = decoded
	}
	if first, _, _ := strings.Cut(pattern, "/"); !isFile || strings.HasPrefix(target, "/") {
		if _, err := os.Stat(first); err != nil { // probably a URL without its scheme, which may hold a password
			return ""
		}
	}
	return pattern
}

// setFolder makes a mount at the path at serve the local files that match pattern. A pattern that names a directory
// stands for all media files in it.
func (m *mount) setFolder(at, pattern string) error {
	if info, err := os.Stat(pattern); err == nil && info.IsDir() ||
		!strings.Contains(pattern, "*") && (strings.Contains(at, "*") || err != nil && path.Ext(pattern) == "") {
		pattern = strings.TrimSuffix(pattern, "/") + "/*"
	}
	if strings.Contains(pattern, "*") && !strings.Contains(at, "*") {
		at += "/*"
	}
	if err := m.setPath(at, pattern); err != nil {
		return err
	}
	fixed := strings.LastIndexByte(pattern[:strings.IndexAny(pattern+"*", "*{")], '/') + 1
	dir, err := filepath.Abs(pattern[:fixed])
	if err != nil {
		return err
	}
	m.folder, m.origin = localFolder(dir), "file:"+dir
	for _, name := range pathrule.ExpandBraces(pattern[fixed:]) {
		before, after, hasWildcard := strings.Cut(name, "*")
		if !hasWildcard {
			m.urls = append(m.urls, fileURL(name))
			continue
		}
		m.urls = append(m.urls, fileURL(before)+"*"+strings.TrimPrefix(fileURL(after), fileURL("")))
	}
	return nil
}

// checkFolder checks that a mount's folder can be read and, without a wildcard, that it has one of the files.
func (m *mount) checkFolder() error {
	root, err := os.OpenRoot(string(m.folder))
	if errors.Is(err, fs.ErrNotExist) {
		if m.receivesExports() {
			return nil
		}
		return fmt.Errorf("the folder %s does not exist", m.folder)
	} else if err != nil {
		return fmt.Errorf("cannot read the folder: %w", err)
	}
	if !m.pattern.IsWildcard() && !slices.ContainsFunc(m.urls, m.folder.hasFile) {
		err = fmt.Errorf("the folder %s has no readable media file %s", m.folder, nameOf(m.urls[0]))
	}
	return errors.Join(err, root.Close())
}
