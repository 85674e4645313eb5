package unary

import "encoding/binary"

// Protobuf is an encoded message. The client speaks JSON except for error details and the outcomes of Once, which
// these helpers handle without a protobuf library.
type Protobuf []byte

// WithBytes appends a field that holds a string or a message.
func (m Protobuf) WithBytes(field uint64, value []byte) Protobuf {
	return append(binary.AppendUvarint(binary.AppendUvarint(m, field<<3|2), uint64(len(value))), value...)
}

func (m Protobuf) WithNumber(field, value uint64) Protobuf {
	return binary.AppendUvarint(binary.AppendUvarint(m, field<<3), value)
}

// FieldsOf returns the bytes of each field of a protobuf message by field number, or nil if the message is malformed.
func FieldsOf(message []byte) map[uint64][]byte {
	fields := map[uint64][]byte{}
	if !eachField(message, func(field uint64, value []byte) { fields[field] = value }) {
		return nil
	}
	return fields
}

// eachField visits the fields of a protobuf message in order, and reports whether the message is well formed.
func eachField(message []byte, visit func(field uint64, value []byte)) bool {
	for len(message) > 0 {
		tag, n := binary.Uvarint(message)
		if n <= 0 {
			return false
		}
		message = message[n:]
		// A tag is the field number and, in its low three bits, the wire type: 0 is a varint, 1 has 64 bits, 2 has a
		// length prefix, and 5 has 32 bits.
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
			return false
		}
		if size > uint64(len(message)) {
			return false
		}
		visit(tag>>3, message[:size])
		message = message[size:]
	}
	return true
}
