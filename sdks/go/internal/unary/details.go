package unary

import (
	"encoding/base64"
	"encoding/binary"
	"strings"
	"time"
)

// detail is an entry of the details of a Connect error. Value is a protobuf message in base64.
type detail struct{ Type, Value string }

// readDetails returns the reason and the metadata "holder" of Holdfast's ErrorInfo, and the delay in RetryInfo.
func readDetails(details []detail) (reason, holder string, retryAfter time.Duration) {
	for _, d := range details {
		message, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(d.Value, "="))
		if err != nil {
			continue
		}
		// The numbers are protobuf field numbers. ErrorInfo has reason (1), domain (2) and metadata (3), whose entries
		// have key (1) and value (2). RetryInfo has a duration (1) of seconds (1) and nanoseconds (2).
		fields := FieldsOf(message)
		if d.Type == "google.rpc.ErrorInfo" && string(fields[2]) == "holdfast" {
			reason = string(fields[1])
			eachField(message, func(field uint64, value []byte) {
				if entry := FieldsOf(value); field == 3 && string(entry[1]) == "holder" {
					holder = string(entry[2])
				}
			})
		} else if d.Type == "google.rpc.RetryInfo" {
			delay := FieldsOf(fields[1])
			seconds, _ := binary.Uvarint(delay[1])
			nanos, _ := binary.Uvarint(delay[2])
			retryAfter = time.Duration(seconds)*time.Second + time.Duration(nanos)
		}
	}
	return reason, holder, retryAfter
}
