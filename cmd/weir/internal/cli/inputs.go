package cli

import (
	"crypto/sha256"

	"weir/proxy/sys/textfile"
)

// InputFiles maps the files that a configuration was read from to hashes of their contents. Contents show a change
// however it was made, including by a swap of symbolic links. A file that cannot be read has the zero hash.
type InputFiles map[string][sha256.Size]byte

// read returns the contents of a file, and records their hash.
func (f *InputFiles) read(name string) ([]byte, error) {
	if *f == nil {
		*f = InputFiles{}
	}
	var hash [sha256.Size]byte
	text, err := textfile.ReadFile(name, textfile.SmallLimit)
	if err == nil {
		hash = sha256.Sum256(text)
	}
	(*f)[name] = hash
	return text, err
}

// Reread returns the same files with their current hashes.
func (f *InputFiles) Reread() (current InputFiles) {
	for name := range *f {
		current.read(name) //nolint:errcheck // recorded as the zero hash
	}
	return current
}
