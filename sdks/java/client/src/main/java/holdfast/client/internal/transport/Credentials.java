package holdfast.client.internal.transport;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;
import org.jspecify.annotations.Nullable;

/** How a client and its servers identify each other. The suppliers may block, and are asked for each connection. */
public record Credentials(
        @Nullable Supplier<SSLContext> tls,
        @Nullable String serverName,
        @Nullable Supplier<String> token) {
    private static final Pattern TOKEN = Pattern.compile("[!-~]+");

    /** Returns the token without the blanks around it. gRPC would log a header that has other characters. */
    public static String checkToken(String setting, @Nullable String token) {
        if (token == null || !TOKEN.matcher(token.strip()).matches()) {
            throw new IllegalArgumentException("invalid " + setting + ": a token is printable ASCII without blanks");
        }
        return token.strip();
    }

    /** A file, and the setting that has named it. Errors omit the path, which may be a misplaced secret. */
    public record Source(String setting, Path path) {
        private static final int MAX_BYTES = 4 << 20;

        public String read() {
            try (var content = Files.newInputStream(path)) {
                return new String(content.readNBytes(MAX_BYTES), UTF_8);
            } catch (IOException failure) {
                throw invalid("its file cannot be read (" + failure.getClass().getSimpleName() + "); give its path");
            }
        }

        IllegalArgumentException invalid(String problem) {
            return new IllegalArgumentException("invalid " + setting + ": " + problem);
        }

        @Override
        public String toString() {
            return setting;
        }
    }
}
