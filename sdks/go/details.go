package holdfast

import (
	"encoding/base64"
	"encoding/binary"
	"strings"
	"time"
)

// detail is an entry of the details of a Connect error. Value is a protobuf message in base64.
type detail struct{ Type, Value string }

// readDetails returns the reason in Holdfast's ErrorInfo, if there is one, and the delay in RetryInfo.
func readDetails(details []detail) (reason string, retryAfter time.Duration) {
	for _, d := range details {
		message, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(d.Value, "="))
		if err != nil {
			continue
		}
		fields := fieldsOf(message)
		if d.Type == "google.rpc.ErrorInfo" && string(fields[2]) == "holdfast" {
			reason = string(fields[1])
		} else if d.Type == "google.rpc.RetryInfo" {
			delay := fieldsOf(fields[1])
			seconds, _ := binary.Uvarint(delay[1])
			nanos, _ := binary.Uvarint(delay[2])
			retryAfter = time.Duration(seconds)*time.Second + time.Duration(nanos)
		}
	}
	return reason, retryAfter
}

// fieldsOf returns the bytes of each field of a protobuf message by field number, or nil if the message is malformed.
func fieldsOf(message []byte) map[uint64][]byte {
	fields := map[uint64][]byte{}
	for len(message) > 0 {
		tag, n := binary.Uvarint(message)
		if n <= 0 {
			return nil
		}
		message = message[n:]
		var size uint64
		switch value, n := binary.Uvarint(message); {
		case tag&7 == 0 && n > 0:
			size = uint64(n)
		case tag&7 == 1:
			size = 8
		case tag&7 == 2 && n > 0:
			size, message = value, message[n:]
		case tag&7 == 5:
			size = 4
		default:
			return nil
		}
		if size > uint64(len(message)) {
			return nil
		}
		fields[tag>>3], message = message[:size], message[size:]
	}
	return fields
}
