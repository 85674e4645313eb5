package holdfast.client;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;
import static java.util.stream.Collectors.joining;

import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/** Hashes the request of an idempotency key, and encodes that key, exactly as the TypeScript client does. */
final class Fingerprint {
    private static final int MAX_KEY_BYTES = 256;
    private static final int KEY_PREFIX_LENGTH = 44;
    private static final int MAX_BYTES = 2_048;
    private static final int HASH_LENGTH = 22;

    /** A JSON object with a hash for each property, or a single hash if that object would be too long. */
    final String text;
    /** The properties that hold a sequencer. They are not compared, because a retry may come under a new lease. */
    private final List<String> ignored = new ArrayList<>();

    Fingerprint(Map<String, ?> request) {
        var hashes = new TreeMap<String, String>();
        sorted(requireNonNull(request, "fingerprint")).forEach((name, value) -> {
            hashes.put(name, hash(canonical(value)));
            if (value instanceof String member && Sequencer.hasFormat(member)) {
                ignored.add(name);
            }
        });
        String perProperty = canonical(hashes);
        text = perProperty.getBytes(UTF_8).length <= MAX_BYTES ? perProperty : hash(canonical(request));
    }

    boolean matches(String stored) {
        return comparedPart(stored).equals(comparedPart(text));
    }

    private String comparedPart(String fingerprint) {
        // Every property then ends with a comma.
        String rest = fingerprint.replaceFirst("(?<=\")}$", ",}");
        for (String name : ignored) {
            rest = rest.replaceFirst("(?<=[{,])" + Pattern.quote(canonical(name)) + ":\"[\\w-]+\",", "");
        }
        return rest;
    }

    /** Replaces a key that a store could not hold by a prefix and a hash. */
    static String storedKey(String key) {
        Arguments.require(!requireNonNull(key, "key").isEmpty(), "key", "it is empty");
        if (isStorable(key)) {
            return key;
        }
        // An encoder would replace unpaired surrogates.
        ByteBuffer units = ByteBuffer.allocate(2 * key.length()).order(ByteOrder.LITTLE_ENDIAN);
        units.asCharBuffer().put(key);
        String prefix = key.codePoints()
                .limit(KEY_PREFIX_LENGTH)
                .takeWhile(Fingerprint::isPlain)
                .mapToObj(Character::toString)
                .collect(joining());
        return prefix + "#sha256:" + HexFormat.of().formatHex(sha256(units.array()));
    }

    static boolean isStorable(String name) {
        return name.getBytes(UTF_8).length <= MAX_KEY_BYTES && name.codePoints().allMatch(Fingerprint::isPlain);
    }

    static byte[] sha256(byte[] bytes) {
        try {
            return MessageDigest.getInstance("SHA-256").digest(bytes);
        } catch (NoSuchAlgorithmException impossible) {
            throw new AssertionError(impossible);
        }
    }

    private static boolean isPlain(int point) {
        return !Character.isISOControl(point) && Character.getType(point) != Character.SURROGATE;
    }

    private static String hash(String json) {
        return Base64.getUrlEncoder()
                .encodeToString(sha256(json.getBytes(UTF_8)))
                .substring(0, HASH_LENGTH);
    }

    /** Writes canonical JSON (RFC 8785). It refuses fractions, which Java does not print as JavaScript does. */
    private static String canonical(@Nullable Object value) {
        return switch (value) {
            case null -> "null";
            case Boolean _, Short _, Integer _, Long _, BigInteger _ -> value.toString();
            case String string ->
                string.codePoints().mapToObj(Fingerprint::escape).collect(joining("", "\"", "\""));
            case List<?> list -> list.stream().map(Fingerprint::canonical).collect(joining(",", "[", "]"));
            case Map<?, ?> map ->
                sorted(map).entrySet().stream()
                        .map(member -> canonical(member.getKey()) + ":" + canonical(member.getValue()))
                        .collect(joining(",", "{", "}"));
            default ->
                throw new IllegalArgumentException("invalid fingerprint: cannot compare a "
                        + value.getClass().getName() + "; use only strings, integers, booleans, nulls, lists and maps");
        };
    }

    private static Map<String, @Nullable Object> sorted(Map<?, ?> map) {
        var members = new TreeMap<String, @Nullable Object>();
        for (Map.Entry<?, ?> member : map.entrySet()) {
            if (!(member.getKey() instanceof String name)) {
                throw new IllegalArgumentException("invalid fingerprint: the keys of a map must be strings");
            }
            members.put(name, member.getValue());
        }
        return members;
    }

    private static String escape(int point) {
        int index = "\"\\\b\f\n\r\t".indexOf(point);
        if (index >= 0) {
            return "\\" + "\"\\bfnrt".charAt(index);
        }
        boolean isEscaped = point < ' ' || Character.getType(point) == Character.SURROGATE;
        return isEscaped ? "\\u" + HexFormat.of().toHexDigits((char) point) : Character.toString(point);
    }
}
