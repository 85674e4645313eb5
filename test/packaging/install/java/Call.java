import com.fasterxml.jackson.databind.ObjectMapper;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.util.Scanner;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;

/** Makes a call through the generated client for each line "URL SERVICE METHOD JSON", and prints what it has read. */
public final class Call {
    private Call() {}

    public static void main(String[] arguments) throws Exception {
        var input = new Scanner(System.in, "UTF-8");
        while (input.hasNextLine()) {
            var words = input.nextLine().split(" ", 4);
            var client = new ApiClient();
            client.updateBaseUri(words[0]);
            ObjectMapper json = client.getObjectMapper();
            var service = Class.forName("org.openapitools.client.api." + words[1] + "Api");
            Method method = null;
            for (var each : service.getMethods()) {
                // The generator renames methods whose names are reserved, such as import.
                if (each.getName().matches("(?i)(call)?" + words[2]) && each.getParameterCount() == 1) method = each;
            }
            var request = method.getParameterTypes()[0];
            try {
                var api = service.getConstructor(ApiClient.class).newInstance(client);
                System.out.println(json.writeValueAsString(method.invoke(api, json.readValue(words[3], request))));
            } catch (InvocationTargetException failure) {
                if (!(failure.getCause() instanceof ApiException error) || error.getResponseBody() == null)
                    throw failure;
                var body = json.readValue(error.getResponseBody(), org.openapitools.client.model.Error.class);
                System.out.println(json.writeValueAsString(body));
            }
        }
    }
}
