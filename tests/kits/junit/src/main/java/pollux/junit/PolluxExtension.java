package pollux.junit;

import java.util.Optional;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;

/** The extension behind {@link WithPollux}. It starts a broker when a parameter first asks for it. */
final class PolluxExtension implements ParameterResolver, AfterEachCallback, AfterAllCallback {
    private static final ExtensionContext.Namespace BROKERS = ExtensionContext.Namespace.create(PolluxExtension.class);

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == Pollux.class;
    }

    @Override
    public Pollux resolveParameter(ParameterContext parameter, ExtensionContext context) {
        ExtensionContext owner = owner(context);
        WithPollux options = options(owner).orElseThrow();
        // A store also shows the values of the enclosing contexts, so each owner needs a key of its own.
        return owner.getStore(BROKERS).getOrComputeIfAbsent(owner.getUniqueId(), key -> start(options), Pollux.class);
    }

    @Override
    public void afterEach(ExtensionContext context) {
        showLogAfterFailure(context);
        stop(context);
    }

    @Override
    public void afterAll(ExtensionContext context) {
        showLogAfterFailure(context);
        stop(context);
    }

    /** The innermost method or class that has the annotation. */
    private static ExtensionContext owner(ExtensionContext context) {
        return options(context).isPresent() ? context : owner(context.getParent().orElseThrow());
    }

    private static Optional<WithPollux> options(ExtensionContext context) {
        return AnnotationSupport.findAnnotation(context.getElement(), WithPollux.class);
    }

    private static Pollux start(WithPollux options) {
        PolluxBuilder builder = Pollux.builder().nodes(options.nodes());
        for (String setting : options.settings()) {
            String[] parts = setting.split("=", 2);
            if (parts.length < 2) {
                throw new IllegalArgumentException("write the setting \"" + setting + "\" as NAME=VALUE");
            }
            builder.set(parts[0].strip(), parts[1].strip());
        }
        for (String argument : options.arguments()) {
            builder.argument(argument);
        }
        return builder.start();
    }

    private static void showLogAfterFailure(ExtensionContext context) {
        if (context.getExecutionException().isPresent()) {
            Pollux pollux = context.getStore(BROKERS).get(owner(context).getUniqueId(), Pollux.class);
            if (pollux != null) {
                System.err.println("The log of Pollux:\n" + pollux.log());
            }
        }
    }

    private static void stop(ExtensionContext context) {
        Pollux pollux = context.getStore(BROKERS).remove(context.getUniqueId(), Pollux.class);
        if (pollux != null) {
            pollux.close();
        }
    }
}
