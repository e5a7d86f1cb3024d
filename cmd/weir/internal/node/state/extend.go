package state

import (
	"bytes"
	"errors"
	"os"
	"time"
)

// objectEnd ends a JSON object that has a line for each member.
const objectEnd = "\n}"

// Extend adds the members of an indented JSON object of strings to the one in a file, in a time that does not depend on
// the file's size. The file stays valid JSON, in which a later member replaces an earlier one of the same name.
//
// If Extend returns false, the caller must Write the whole object. That happens whenever the file has doubled, which
// bounds the replaced members.
func (s *Store) Extend(f File, object []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.spare[f] < len(object) || appendMembers(s.name(f), object) != nil {
		return false
	}
	s.spare[f] -= len(object)
	return true
}

func appendMembers(name string, object []byte) error {
	file, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close() // Sync reports the errors of writes
	info, err := file.Stat()
	if err != nil {
		return err
	}
	end, at := make([]byte, len(objectEnd)), info.Size()-int64(len(objectEnd))
	if _, err := file.ReadAt(end, at); err != nil || string(end) != objectEnd {
		return errors.New("the file has been edited")
	}
	if _, err := file.WriteAt(append([]byte(","), object[len("{"):]...), at); err != nil {
		_, undoErr := file.WriteAt(end, at)
		return errors.Join(err, undoErr, file.Truncate(info.Size()))
	}
	os.Chtimes(name, time.Time{}, time.Now()) // as in osfile.WriteFile
	return file.Sync()
}

// dropTornMember removes what a power loss during Extend has left of a member, which was never confirmed.
func dropTornMember(content []byte) []byte {
	content = bytes.TrimRight(content, "\x00 \r\n")
	i := bytes.LastIndex(content, []byte(`",`))
	if i < 0 || bytes.HasSuffix(content, []byte("}")) {
		return content
	}
	return append(content[:i+len(`"`)], objectEnd...)
}
