package vod

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/sys/osfile"
	"weir/splitter/internal/page"
)

// Limits of a folder's listing.
const (
	maxListedNames = 50_000 // directory entries that are read, of up to 255 bytes each
	listPageSize   = 1000
	maxListings    = 4 // in progress
	maxWarnedNames = 10
)

// Folders returns the paths, without a trailing slash, at which local folders have a listing.
func (l *Library) Folders() (paths []string) {
	for _, m := range l.mounts {
		if m.hasListing() {
			paths = append(paths, strings.TrimSuffix(m.pathPrefix, "/"))
		}
	}
	return paths
}

func (m *mount) hasListing() bool {
	return m.folder != "" && m.pattern.IsWildcard() && strings.HasSuffix(m.pathPrefix, "/")
}

// IsFolder reports whether a path, which ends in a slash, is that of a local directory rather than an asset.
func (l *Library) IsFolder(at string) bool {
	m, _ := l.findDirectory(at)
	return m != nil
}

// findDirectory returns the mount that lists the path at, and the name of the directory in its folder. Of several
// variants, the first is listed.
func (l *Library) findDirectory(at string) (m *mount, dir string) {
	if !l.hasFolders {
		return nil, ""
	}
	if e, _ := l.find(at); e != nil && e.folder != "" && slices.ContainsFunc(e.urls, e.folder.hasFile) {
		return nil, ""
	}
	for _, m := range l.mounts {
		if below, ok := strings.CutPrefix(at, m.pathPrefix); ok && m.hasListing() {
			prefix, _ := m.namePattern()
			dir = path.Dir(prefix + below)
			if info := m.folder.stat(dir); info != nil && info.IsDir() {
				return m, dir
			}
			break
		}
		if m.resolve(strings.TrimSuffix(at, "/")) != nil {
			break
		}
	}
	return nil, ""
}

// namePattern returns the parts of the file names before and after the wildcard.
func (m *mount) namePattern() (prefix, suffix string) {
	prefix, suffix, _ = strings.Cut(m.urls[0], "*")
	return nameOf(prefix), nameOf(fileURL("") + suffix)
}

// A listedFile is a candidate for a listing.
type listedFile struct {
	page.FolderEntry
	name  string // in the folder
	order string // see page.NaturalKey

	isUnsupported bool // see unsupportedFormats
}

// List returns one page, counted from 1, of the subfolders and assets at a path for which may returns true. Subfolders
// come first, and both are in natural order. It returns nil if IsFolder is false.
func (l *Library) List(ctx context.Context, at string, number int, may func(path string) bool) *page.FolderListing {
	m, dir := l.findDirectory(at)
	if m == nil || l.listings.Acquire(ctx, 1) != nil {
		return nil
	}
	defer l.listings.Release(1)
	file, _, err := m.folder.open(dir)
	if err != nil {
		return nil
	}
	defer file.Close() //nolint:errcheck // it is only read
	list := &page.FolderListing{Path: at, Entries: []page.FolderEntry{}}
	var all []listedFile
	all, list.IsTruncated = m.readDirectory(file, dir, maxListedNames)
	all = slices.DeleteFunc(all, func(f listedFile) bool { return !may(f.Path) })
	list.Warning = unsupportedWarning(all)
	all = slices.DeleteFunc(all, func(f listedFile) bool { return f.isUnsupported })
	all = all[min(len(all), (min(number, maxListedNames)-1)*listPageSize):]
	list.HasNextPage = len(all) > listPageSize
	for _, f := range all[:min(len(all), listPageSize)] {
		if info := m.folder.stat(f.name); info != nil {
			if f.Modified = info.ModTime().UTC(); f.Type == page.AssetEntry {
				f.Size = info.Size()
			}
			list.Entries = append(list.Entries, f.FolderEntry)
		}
	}
	return list
}

// unsupportedWarning names the first of the files that cannot be played, with the remedy. It is "" if there are none.
func unsupportedWarning(files []listedFile) string {
	var names []string
	for _, f := range files {
		if f.isUnsupported {
			names = append(names, path.Base(f.name))
		}
	}
	if len(names) == 0 {
		return ""
	}
	if more := len(names) - maxWarnedNames; more > 0 {
		names = append(names[:maxWarnedNames], fmt.Sprintf("and %d more", more))
	}
	return "Not playable, because the container is not MP4, Matroska or MPEG-TS: " + strings.Join(names, ", ") +
		". To convert a file without re-encoding: ffmpeg -i FILE -c copy FILE.mp4"
}

// readDirectory returns the sorted candidates among the first limit entries of the open directory called dir.
func (m *mount) readDirectory(file *os.File, dir string, limit int) (all []listedFile, isTruncated bool) {
	assets := map[string]bool{}
	for read := 0; !isTruncated; {
		entries, err := file.ReadDir(256)
		if read += len(entries); read > limit {
			entries, isTruncated = entries[:len(entries)-(read-limit)], true
		}
		for _, e := range entries {
			if f, ok := m.candidate(path.Join(dir, e.Name()), e.Type()); ok {
				all, assets[f.Path] = append(all, f), assets[f.Path] || f.Type == page.AssetEntry
			}
		}
		if err != nil {
			break
		}
	}
	// An asset takes the URL of a subfolder of the same name.
	all = slices.DeleteFunc(all, func(f listedFile) bool { return f.Type == page.SubfolderEntry && assets[f.Path] })
	slices.SortFunc(all, func(a, b listedFile) int {
		return cmp.Or(-cmp.Compare(a.Type, b.Type), cmp.Compare(a.order, b.order), cmp.Compare(a.Name, b.Name))
	})
	return all, isTruncated
}

// candidate returns the subfolder or the asset that a directory entry stands for.
func (m *mount) candidate(name string, mode fs.FileMode) (f listedFile, ok bool) {
	prefix, suffix := m.namePattern()
	if mode&fs.ModeSymlink != 0 {
		if info := m.folder.stat(name); info != nil {
			mode = info.Mode()
		}
	}
	if _, inside, ok := strings.Cut(suffix, "/"); ok && mode.IsDir() && m.folder.stat(name+"/"+inside) != nil {
		name, mode = name+"/"+inside, 0 // as in */main.m3u8
	}
	below, hasPrefix := strings.CutPrefix(name, prefix)
	wildcard, hasSuffix := strings.CutSuffix(below, suffix)
	switch {
	case !hasPrefix || below == "" || osfile.IsHidden(name):
		return f, false
	case mode.IsDir():
		f.Type, f.Path, f.Name = page.SubfolderEntry, m.pathPrefix+below, path.Base(below)
	case mode.IsRegular() && hasSuffix && formatOf(name).isListed:
		f.Type, f.Path, f.Name = page.AssetEntry, m.pathPrefix+wildcard+m.pathSuffix, path.Base(wildcard)
	case mode.IsRegular() && hasSuffix && slices.Contains(unsupportedFormats, strings.ToLower(path.Ext(name))):
		f.isUnsupported, f.Path, f.Name = true, m.pathPrefix+wildcard+m.pathSuffix, path.Base(wildcard)
	default:
		return f, false
	}
	f.name, f.order = name, page.NaturalKey(f.Name)
	clean, err := proxy.CleanPath((&url.URL{Path: f.Path}).EscapedPath())
	return f, err == nil && clean == f.Path // no request can name any other
}
