package holdfast.client;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.google.gson.Gson;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

class SequencerTest {
    record Vector(
            String text,
            String namespace,
            List<String> names,
            String mode,
            long token,
            List<Integer> slots,
            long ttlMs,
            String why) {
        Protected resource() {
            boolean isLock = slots == null || slots.isEmpty();
            return (isLock ? Protected.lock(names.toArray(String[]::new)) : Protected.semaphore(names.getFirst()))
                    .namespace(namespace);
        }

        Sequencer content() {
            return new Sequencer(namespace, names, mode.equals("shared"), token, slots, ttlMs);
        }
    }

    record Vectors(List<Vector> written, List<Vector> accepted, List<Vector> refused) {}

    private Vectors vectors;

    @BeforeEach
    void readVectors() throws IOException {
        vectors = new Gson().fromJson(Files.readString(Path.of("../../go/testdata/sequencers.json")), Vectors.class);
    }

    private static void assertRefused(String text, Protected resource, String why) {
        // Any SQL would fail on the missing connection.
        assertThatThrownBy(() -> Guard.fence(null, text, resource))
                .isInstanceOf(RefusedException.class)
                .hasMessageContaining(why);
    }

    @Test
    void writesTheSharedVectors() {
        assertThat(vectors.written())
                .isNotEmpty()
                .allMatch(vector -> vector.content().format().equals(vector.text()));
    }

    @Test
    void acceptsTheSharedVectorsButNoPartOfThem() {
        assertThat(vectors.accepted()).isNotEmpty().allSatisfy(vector -> {
            assertThat(Sequencer.check(vector.text(), vector.resource()).format())
                    .isEqualTo(vector.content().format());
            for (int length = 1; length < vector.text().length(); length++) {
                assertRefused(vector.text().substring(0, length), vector.resource(), "malformed");
            }
        });
    }

    @Test
    void refusesTheSharedVectors() {
        assertThat(vectors.refused())
                .isNotEmpty()
                .allSatisfy(vector -> assertRefused(vector.text(), vector.resource(), vector.why()));
    }

    @Test
    void refusesTheOtherKindAndMissingOrLongTexts() {
        String start = "hfs1.ZGVmYXVsdA.x.7.30000.";
        assertRefused(start + ".YQ.end", Protected.semaphore("a"), "is for a lock");
        assertRefused(start + "0~3.YQ.end", Protected.lock("a"), "is for permits");
        assertRefused(null, Protected.lock("a"), "empty");
        assertRefused(start + ".A" + "~A".repeat(12_000) + ".end", Protected.lock("a"), "does not hold");
        assertRefused(start + ".YQ" + "~A".repeat(13_000) + ".end", Protected.lock("a"), "malformed");
    }
}
